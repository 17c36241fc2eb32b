import {
  acceptCompletion,
  autocompletion,
  type CompletionSource,
  closeCompletion,
} from '@codemirror/autocomplete';
import { setDiagnostics } from '@codemirror/lint';
import { EditorState, Prec } from '@codemirror/state';
import { EditorView, keymap, placeholder } from '@codemirror/view';
import { useEffect, useMemo, useRef } from 'react';
import { CodeEditor } from '../ui/CodeEditor';
import { dialect } from './language';
import classes from './Sql.module.css';
import type { TextRange } from './text';

/** An error at a position in `text`. */
export interface ErrorMark extends TextRange {
  text: string;
  message: string;
}

/** The editor for a script. */
export function ScriptInput(props: {
  value: string;
  view: EditorView | undefined;
  completions: CompletionSource[];
  mark: ErrorMark | undefined;
  onView: (view: EditorView) => void;
  onChange: (text: string) => void;
  onSelect: (hasSelection: boolean) => void;
  onRun: () => void;
  onSave: () => void;
}) {
  const { value, view, mark } = props;
  // The extensions must stay the same, or the editor loses its selection and undo history.
  const latest = useRef(props);
  latest.current = props;
  const extensions = useMemo(() => {
    const bind = (key: string, action: 'onRun' | 'onSave') => ({
      key,
      run: (editor: EditorView) => {
        closeCompletion(editor);
        latest.current[action]();
        return true;
      },
    });
    const keys = [bind('Mod-Enter', 'onRun'), bind('Mod-s', 'onSave')];
    return [
      dialect.extension,
      autocompletion({ icons: false }),
      EditorState.languageData.of(() =>
        latest.current.completions.map((autocomplete) => ({ autocomplete })),
      ),
      Prec.highest(keymap.of([...keys, { key: 'Tab', run: acceptCompletion }])),
      placeholder('Write SQL here. Ctrl-Enter runs the script, or the selection.'),
      EditorView.updateListener.of(({ state, selectionSet, docChanged }) => {
        if (selectionSet || docChanged) latest.current.onSelect(!state.selection.main.empty);
      }),
    ];
  }, []);

  // The position of an error is valid only for the text that ran.
  const shown = mark?.text === value ? mark : undefined;
  useEffect(() => {
    if (!view) return;
    const isCurrent = shown && shown.text === view.state.doc.toString();
    const marks = isCurrent ? [{ ...shown, severity: 'error' as const }] : [];
    const effects = marks.map(({ from }) => EditorView.scrollIntoView(from));
    view.dispatch(setDiagnostics(view.state, marks), { effects });
  }, [view, shown]);

  return (
    <CodeEditor
      label="SQL script"
      className={classes.editor}
      language={extensions}
      value={value}
      onChange={props.onChange}
      onView={props.onView}
    />
  );
}
