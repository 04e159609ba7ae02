// The board's writes, each with the change that it is expected to make to the page.
import type { Client, Optimistic } from "@clusterd/client";
import type { Functions } from "./functions";

export type BoardClient = Client<Functions>;
export type Card = Functions["newest_cards"]["row"];
export type Stage = Card["stage"];
type Total = Functions["team_totals"]["row"];

export function addCard(client: BoardClient, team: string, title: string, points: number) {
  const id = crypto.randomUUID();
  const optimistic = replacing(undefined, { id, team, title, points, stage: "To do", placed: new Date() });
  return client.mutate("add_card", { id, team, title, points }, { optimistic });
}

export function moveCard(client: BoardClient, card: Card, stage: Stage) {
  const optimistic = replacing(card, { ...card, stage, placed: new Date() });
  return client.mutate("move_card", { id: card.id, stage }, { optimistic });
}

export function deleteCard(client: BoardClient, card: Card) {
  return client.mutate("delete_card", { id: card.id }, { optimistic: replacing(card, undefined) });
}

function replacing(before?: Card, after?: Card): Optimistic<Functions> {
  return {
    newest_cards: (cards, { team, stage }) => {
      const others = cards.filter(({ id }) => id !== before?.id);
      return after?.team === team && after.stage === stage ? [after, ...others] : others;
    },
    team_totals: (totals, { team }) => {
      const without = before?.team === team ? counting(totals, before, -1n) : totals;
      return after?.team === team ? counting(without, after, 1n) : without;
    },
  };
}

function counting(totals: readonly Total[], { team, stage, points }: Card, sign: bigint): Total[] {
  const old = totals.find((total) => total.stage === stage);
  const sums = { cards: (old?.cards ?? 0n) + sign, points: (old?.points ?? 0n) + sign * BigInt(points) };
  return [...totals.filter((total) => total !== old), { team, stage, ...sums }];
}
