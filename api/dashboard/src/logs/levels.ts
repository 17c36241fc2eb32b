import type { LogRecord } from '../telemetry/records';

interface LevelStyle {
  level: LogRecord['level'];
  label: string;
  /** The color of its bars. */
  color: string;
  /** The class of its label. */
  className: string;
}

/** The log levels, least severe first. */
export const LEVELS: LevelStyle[] = [
  { level: 'debug', label: 'Debug', color: '#7c8b96', className: 'quiet' },
  { level: 'info', label: 'Info', color: '#3b82f6', className: 'quiet' },
  { level: 'warn', label: 'Warning', color: '#e8930c', className: 'warning' },
  { level: 'error', label: 'Error', color: '#e03131', className: 'failure' },
];
