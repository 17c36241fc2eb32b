import { javascript } from '@codemirror/lang-javascript';
import { CodeEditor, type EditorProps } from './CodeEditor';

const language = javascript({ typescript: true, jsx: true });

/** An editor for JavaScript and TypeScript. Loaded when it is first needed. */
export default function ScriptEditor(props: EditorProps) {
  return <CodeEditor {...props} language={language} />;
}
