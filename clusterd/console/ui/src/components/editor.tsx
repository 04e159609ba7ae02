import { acceptCompletion, autocompletion, closeCompletion } from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap, insertNewlineKeepIndent } from "@codemirror/commands";
import { keywordCompletionSource } from "@codemirror/lang-sql";
import { bracketMatching, syntaxHighlighting } from "@codemirror/language";
import { Compartment, Prec } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { columnNames } from "../facts/catalog";
import { useWatch } from "../server/watch";
import { dialect } from "./code";
import { columnCompletion, relationCompletion } from "./completion";
import { errorMark, markError } from "./error-mark";

export const SUBMIT_KEYS = navigator.userAgent.includes("Mac") ? "⌘ Enter" : "Ctrl Enter";

/** The text of an editor, and the selected range. */
export interface Draft {
  text: string;
  from: number;
  to: number;
}

export const draftOf = (text: string): Draft => ({ text, from: 0, to: 0 });

/** For a button that goes away when it is pressed, and would take the focus with it. */
export const focusEditor = () => document.querySelector<HTMLElement>(".editor .cm-content")?.focus();

interface Props {
  text: string;
  example: string;
  errorOffset?: number;
  onChange: (draft: Draft) => void;
  onSubmit: () => void;
}

const completion = new Compartment();

export function Editor(props: Props) {
  const { text, errorOffset } = props;
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(null);
  const latest = useRef(props);
  latest.current = props;
  const { rows: columns } = useWatch(columnNames);

  useLayoutEffect(() => {
    view.current = new EditorView({
      parent: host.current ?? undefined,
      doc: text,
      extensions: extensions(() => latest.current),
    });
    props.onChange(draftOf(view.current.state.doc.toString()));
    // On a touch screen, the keyboard would cover the page.
    if (!matchMedia("(pointer: coarse)").matches) view.current.focus();
    return () => view.current?.destroy();
  }, []);

  useLayoutEffect(() => {
    const editor = view.current;
    if (!editor || editor.state.doc.toString() === text) return;
    editor.dispatch({ changes: { from: 0, to: editor.state.doc.length, insert: text }, selection: { anchor: 0 } });
    editor.focus();
  }, [text]);

  useLayoutEffect(() => {
    view.current?.dispatch({ effects: markError.of(errorOffset) });
    if (errorOffset !== undefined) view.current?.dispatch({ effects: EditorView.scrollIntoView(errorOffset) });
  }, [errorOffset]);

  useEffect(() => {
    const override = [relationCompletion(columns), columnCompletion(columns), keywordCompletionSource(dialect, true)];
    view.current?.dispatch({ effects: completion.reconfigure(autocompletion({ override, icons: false })) });
  }, [columns]);

  return <div class="editor" ref={host} />;
}

function extensions(props: () => Props) {
  const submit = (view: EditorView) => {
    closeCompletion(view);
    props().onSubmit();
    return true;
  };
  return [
    EditorView.cspNonce.of(document.querySelector<HTMLElement>("meta[name=csp-nonce]")?.nonce ?? ""),
    EditorView.contentAttributes.of({ "aria-label": "SQL" }),
    EditorView.lineWrapping,
    EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
    EditorView.updateListener.of(({ docChanged, selectionSet, state }) => {
      const { from, to } = state.selection.main;
      if (docChanged || selectionSet) props().onChange({ text: state.doc.toString(), from, to });
    }),
    // Enter never accepts a completion by accident. Tab does, and otherwise leaves the editor.
    Prec.highest(
      keymap.of([
        { key: "Mod-Enter", run: submit },
        { key: "Enter", run: insertNewlineKeepIndent },
        { key: "Tab", run: acceptCompletion },
      ]),
    ),
    keymap.of([...defaultKeymap, ...historyKeymap]),
    dialect,
    syntaxHighlighting(classHighlighter),
    bracketMatching(),
    lineNumbers(),
    history(),
    placeholder(props().example),
    completion.of([]),
    errorMark,
  ];
}

/** Left to itself, Chromium carries the colour of replaced text over in a style attribute, which the CSP forbids. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
  return true;
}
