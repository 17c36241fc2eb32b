import { memo } from 'react';
import type { LogRecord } from '../telemetry/records';
import { time } from '../ui/format';
import { PageLink } from '../ui/PageLink';
import { describeEntry, describeSource } from './entries';
import classes from './LogLine.module.css';
import { LEVELS } from './levels';

/** One entry. A long message wraps, so that all of it is visible. */
export const LogLine = memo(function LogLine({ record }: { record: LogRecord }) {
  const { message, details } = describeEntry(record);
  const level = LEVELS.find((style) => style.level === record.level);
  return (
    <div className={classes.line}>
      <time className="quiet" dateTime={record.time} title={record.time}>
        {time(record.time)}
      </time>
      <span className={`${classes.level} ${level?.className}`}>{level?.label}</span>
      <span className={`${classes.node} quiet`}>node {record.node}</span>
      <span className={classes.source}>{describeSource(record.name)}</span>
      <span className={classes.message}>
        {message}
        <span className="quiet">{details.map((detail) => ` · ${detail}`).join('')} </span>
        {record.request_id && (
          <PageLink
            inherit
            underline="always"
            to="/requests"
            search={{ request: record.request_id }}
            style={{ whiteSpace: 'nowrap' }}
          >
            View request
          </PageLink>
        )}
      </span>
    </div>
  );
});
