import { StateEffect, StateField } from "@codemirror/state";
import { Decoration, EditorView } from "@codemirror/view";

/** Marks the word at an offset, or nothing. */
export const markError = StateEffect.define<number | undefined>();

export const errorMark = StateField.define({
  create: () => Decoration.none,
  update(marks, { effects, docChanged, startState: state }) {
    if (docChanged) return Decoration.none;
    const effect = effects.find((candidate) => candidate.is(markError));
    if (!effect) return marks;
    // An error "at end of input" lies behind the last character.
    const last = state.doc.toString().trimEnd().length - 1;
    if (effect.value === undefined || last < 0) return Decoration.none;
    const from = Math.min(effect.value, last);
    const to = Math.max(state.wordAt(from)?.to ?? 0, from + 1);
    return Decoration.set(Decoration.mark({ class: "error-mark" }).range(from, to));
  },
  provide: (field) => EditorView.decorations.from(field),
});
