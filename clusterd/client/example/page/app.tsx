import { useWatch } from "@clusterd/client/react";
import { useState } from "react";
import { Board } from "./board";
import type { BoardClient } from "./mutations";

export function App({ client }: { client: BoardClient }) {
  const user = useWatch(client, "my_name", {});
  const teams = useWatch(client, "my_teams", {});
  const [chosen, choose] = useState<string>();
  const shown = (teams.rows.find(({ team }) => team === chosen) ?? teams.rows[0])?.team;
  return (
    <>
      <header>
        <h1>Team board</h1>
        <nav>
          {teams.rows.map(({ team }) => (
            <button key={team} aria-pressed={team === shown} onClick={() => choose(team)}>
              {team}
            </button>
          ))}
        </nav>
        {teams.status === "stale" && <span role="status">Reconnecting…</span>}
        <b>{user.rows[0]?.my_name}</b>
        <a href="/">Switch user</a>
      </header>
      {teams.error && teams.status !== "stale" && <p role="alert">{teams.error.message}</p>}
      {teams.status === "live" && shown === undefined && <p>You are not a member of any team.</p>}
      {shown !== undefined && <Board client={client} team={shown} />}
    </>
  );
}
