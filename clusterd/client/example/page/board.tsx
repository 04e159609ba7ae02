import { useLive } from "@clusterd/client/react";
import { useState } from "react";
import type { Database } from "./database";

const STAGES = ["To do", "Doing", "Done"];
const CARDS = "select id, title, points, stage, created from cards where team = $1 order by created, title";
const TOTALS = "select stage, cards, points from totals where team = $1";

type Card = Record<"id" | "title" | "points" | "stage", string>;
type Total = Record<"stage" | "cards" | "points", string>;
/** Resolves to whether the statement has succeeded. */
type Write = (query: string, params: string[]) => Promise<boolean>;

const plural = (number: string, noun: string) => `${number} ${noun}${number === "1" ? "" : "s"}`;

export function Board({ database, team }: { database: Database; team: string }) {
  const cards = useLive<Card>(database.client, CARDS, [team]);
  const totals = useLive<Total>(database.client, TOTALS, [team]);
  const [writeError, setWriteError] = useState<Error>();
  const error = [cards, totals].find(({ status }) => status === "failed")?.error ?? writeError;
  const hasRows = [cards, totals].every(({ status }) => status === "live" || status === "stale");

  async function write(query: string, params: string[]) {
    setWriteError(undefined);
    try {
      await database.write(query, params);
      return true;
    } catch (error) {
      setWriteError(error as Error);
      return false;
    }
  }

  return (
    <>
      <NewCard team={team} write={write} />
      {error && <p role="alert">{error.message}</p>}
      <div className="stages">
        {hasRows &&
          STAGES.map((stage) => {
            const total = totals.rows.find((row) => row.stage === stage) ?? { cards: "0", points: "0" };
            return (
              <section key={stage} aria-label={stage}>
                <h2>
                  {stage} <small>{`${plural(total.cards, "card")}, ${plural(total.points, "point")}`}</small>
                </h2>
                {cards.rows.map((card) => card.stage === stage && <CardView key={card.id} card={card} write={write} />)}
              </section>
            );
          })}
      </div>
    </>
  );
}

function CardView({ card, write }: { card: Card; write: Write }) {
  const position = STAGES.indexOf(card.stage);
  const mover = (arrow: string, stage?: string) =>
    stage && (
      <button
        aria-label={`Move to ${stage}`}
        onClick={() => void write("update cards set stage = $1 where id = $2", [stage, card.id])}
      >
        {arrow}
      </button>
    );
  return (
    <article>
      <h3>{card.title}</h3>
      <small>{plural(card.points, "point")}</small>
      {mover("←", STAGES[position - 1])}
      {mover("→", STAGES[position + 1])}
      <button aria-label="Delete" onClick={() => void write("delete from cards where id = $1", [card.id])}>
        ×
      </button>
    </article>
  );
}

function NewCard({ team, write }: { team: string; write: Write }) {
  const [title, setTitle] = useState("");
  const [points, setPoints] = useState("1");
  const [isSaving, setSaving] = useState(false);

  async function add() {
    setSaving(true);
    if (await write("insert into cards (team, title, points) values ($1, $2, $3)", [team, title, points])) setTitle("");
    setSaving(false);
  }

  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void add();
      }}
    >
      <input
        aria-label="Title"
        placeholder="A new card"
        required
        maxLength={200}
        readOnly={isSaving}
        value={title}
        onChange={(event) => setTitle(event.target.value)}
      />
      <input
        aria-label="Points"
        type="number"
        required
        min={1}
        max={99}
        value={points}
        onChange={(event) => setPoints(event.target.value)}
      />
      <button disabled={isSaving}>Add</button>
    </form>
  );
}
