import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { EditorState, type Extension } from '@codemirror/state';
import { EditorView } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import { useComputedColorScheme } from '@mantine/core';
import { basicSetup } from 'codemirror';
import { useContext, useEffect, useRef } from 'react';
import { FormEditorsContext } from './formFields';

const colors = HighlightStyle.define([
  { tag: tags.string, color: 'light-dark(#8a3b12, #e0a17c)' },
  { tag: tags.number, color: 'light-dark(#0b6e99, #7cc4e2)' },
  { tag: [tags.bool, tags.null], color: 'light-dark(#7a3e9d, #cfa3e6)' },
  { tag: tags.propertyName, color: 'inherit' },
  { tag: tags.keyword, color: 'light-dark(#7a3e9d, #cfa3e6)' },
  { tag: tags.typeName, color: 'light-dark(#1d6b4f, #7fd1b0)' },
  { tag: tags.comment, color: 'var(--quiet)' },
]);

export interface EditorProps {
  value: string;
  label: string;
  readOnly?: boolean;
  onChange?: (text: string) => void;
}

/** An editor for code. `language` has to stay the same. */
export function CodeEditor(
  props: EditorProps & {
    language: Extension;
    /** Replaces the default size, which fits the text. */
    className?: string | undefined;
    /** Receives the editor whenever it is created. */
    onView?: (view: EditorView) => void;
  },
) {
  const { value, label, readOnly = false, language, className } = props;
  const place = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const changed = useRef(props.onChange);
  changed.current = props.onChange;
  const dark = useComputedColorScheme('light') === 'dark';
  const form = useContext(FormEditorsContext);

  // biome-ignore lint/correctness/useExhaustiveDependencies: later values are put in by the next effect
  useEffect(() => {
    if (!place.current) return;
    const editor = new EditorView({
      parent: place.current,
      state: EditorState.create({
        doc: value,
        extensions: [
          basicSetup,
          language,
          syntaxHighlighting(colors),
          EditorView.lineWrapping,
          EditorState.readOnly.of(readOnly),
          // Long code is scrolled with the keyboard.
          EditorView.contentAttributes.of({ 'aria-label': label, tabindex: '0' }),
          EditorView.updateListener.of((update) => {
            if (!update.docChanged) return;
            changed.current?.(update.state.doc.toString());
            form?.onChange();
          }),
          EditorView.theme(
            {
              '&': { fontSize: '13px', backgroundColor: 'var(--surface)' },
              '.cm-gutters': {
                backgroundColor: 'var(--surface)',
                color: 'var(--quiet)',
                border: 'none',
              },
              // An opaque line would hide the selection, which is drawn behind it.
              '.cm-activeLine, .cm-activeLineGutter': { backgroundColor: '#7f9fb314' },
              '&.cm-editor > .cm-scroller > .cm-selectionLayer div.cm-selectionBackground': {
                background: 'light-dark(#cfe6f3, #1f4459)',
              },
              '.cm-scroller': { fontFamily: 'var(--mantine-font-family-monospace)' },
              // An empty editor of one line would look like a text field.
              '.cm-scroller > .cm-content': { minHeight: '5em' },
            },
            { dark },
          ),
        ],
      }),
    });
    view.current = editor;
    props.onView?.(editor);
    return () => editor.destroy();
  }, [dark, readOnly, label, language, form]);

  // After the editor, whose text the form reads at once.
  useEffect(
    () =>
      form?.add(label, {
        read: () => view.current?.state.doc.toString() ?? '',
        write: (text) => changed.current?.(text),
      }),
    [form, label],
  );

  useEffect(() => {
    const editor = view.current;
    if (!editor || editor.state.doc.toString() === value) return;
    editor.dispatch({ changes: { from: 0, to: editor.state.doc.length, insert: value } });
  }, [value]);

  if (className) return <div ref={place} className={`card ${className}`} />;
  return <div ref={place} className="card" style={{ overflow: 'auto', maxHeight: '60vh' }} />;
}
