import { useWatch } from "@clusterd/client/react";
import { useState } from "react";
import { addCard, deleteCard, moveCard, type BoardClient, type Card, type Stage } from "./mutations";

const STAGES: Stage[] = ["To do", "Doing", "Done"];

interface Props {
  client: BoardClient;
  team: string;
  /** Shows that a mutation is under way, and then its error. */
  track: (mutation: Promise<unknown>) => void;
}

const plural = (count: number | bigint, noun: string) => `${count} ${noun}${Number(count) === 1 ? "" : "s"}`;

export function Board({ client, team }: Omit<Props, "track">) {
  const [unsaved, setUnsaved] = useState(0);
  const [error, setError] = useState<Error>();

  function track(mutation: Promise<unknown>) {
    setError(undefined);
    setUnsaved((count) => count + 1);
    void mutation.catch(setError).then(() => setUnsaved((count) => count - 1));
  }

  return (
    <>
      <NewCard client={client} team={team} track={track} />
      {error && <p role="alert">{error.message}</p>}
      <div className="stages" aria-busy={unsaved > 0}>
        {STAGES.map((stage) => (
          <Column key={stage} client={client} team={team} track={track} stage={stage} />
        ))}
      </div>
      {unsaved > 0 && <footer>Saving {plural(unsaved, "change")}…</footer>}
    </>
  );
}

function Column({ stage, ...props }: Props & { stage: Stage }) {
  const { client, team } = props;
  const cards = useWatch(client, "newest_cards", { team, stage }, { keepPrevious: true });
  const totals = useWatch(client, "team_totals", { team }, { keepPrevious: true });
  const failed = [cards, totals].find(({ status }) => status === "failed");
  if (failed) return <p role="alert">{failed.error?.message}</p>;
  // A result has no columns until its first rows have arrived.
  if (cards.columns.length === 0 || totals.columns.length === 0) return null;
  const total = totals.rows.find((row) => row.stage === stage);
  const older = Number(total?.cards ?? 0) - cards.rows.length;
  return (
    <section aria-label={stage}>
      <h2>
        {stage} <small>{`${plural(total?.cards ?? 0, "card")}, ${plural(total?.points ?? 0, "point")}`}</small>
      </h2>
      {cards.rows.map((card) => (
        <CardView key={card.id} card={card} {...props} />
      ))}
      {older > 0 && <p>and {plural(older, "older card")}</p>}
    </section>
  );
}

function CardView({ client, track, card }: Props & { card: Card }) {
  const position = STAGES.indexOf(card.stage);
  const mover = (arrow: string, stage?: Stage) =>
    stage && (
      <button aria-label={`Move to ${stage}`} onClick={() => track(moveCard(client, card, stage))}>
        {arrow}
      </button>
    );
  return (
    <article>
      <h3>{card.title}</h3>
      <small>{plural(card.points, "point")}</small>
      {mover("←", STAGES[position - 1])}
      {mover("→", STAGES[position + 1])}
      <button aria-label="Delete" onClick={() => track(deleteCard(client, card))}>
        ×
      </button>
    </article>
  );
}

function NewCard({ client, team, track }: Props) {
  const [title, setTitle] = useState("");
  const [points, setPoints] = useState("1");
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        track(addCard(client, team, title, Number(points)));
        setTitle("");
      }}
    >
      <input
        aria-label="Title"
        placeholder="A new card"
        required
        maxLength={200}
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
      <button>Add</button>
    </form>
  );
}
