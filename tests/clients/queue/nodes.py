"""Kills and restarts nodes that the caller of the check has started. Needs Linux."""

import os
import select
import signal
import subprocess
from enum import Enum
from pathlib import Path

import psycopg
from session import connect, is_outage, query

EXIT_SECONDS_MAX = 30


class Role(Enum):
    ENV_LEADER = "the leader of ENV"
    CLUSTER_LEADER = "the leader of the CLUSTER"
    FOLLOWER = "a follower"


class Node:
    def __init__(self, sql_addr: str, pid: int) -> None:
        self.sql_addr = sql_addr
        self._command = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
        self._log = Path(f"/proc/{pid}/fd/2").readlink()
        # The first process is not a child of this one, so only a pidfd can wait for it.
        self._pidfd = os.pidfd_open(pid)
        self._child: subprocess.Popen[bytes] | None = None

    def has_exited(self, wait_seconds: float = 0) -> bool:
        return bool(select.select([self._pidfd], [], [], wait_seconds)[0])

    def kill(self) -> None:
        assert not self.has_exited(), f"{self.sql_addr} has exited by itself"
        signal.pidfd_send_signal(self._pidfd, signal.SIGKILL)
        assert self.has_exited(EXIT_SECONDS_MAX), f"{self.sql_addr} has survived SIGKILL"

    def restart(self) -> None:
        self.close()
        with self._log.open("a") as log:
            self._child = subprocess.Popen(self._command, stdout=log, stderr=log)
        self._pidfd = os.pidfd_open(self._child.pid)

    def close(self) -> None:
        os.close(self._pidfd)
        if self._child:
            self._child.kill()
            self._child.wait()


class Nodes:
    def __init__(self, arguments: list[str]) -> None:
        pairs = (argument.split("=") for argument in arguments)
        self._nodes = {sql_addr: Node(sql_addr, int(pid)) for sql_addr, pid in pairs}

    def find(self, role: Role) -> Node:
        members = query("show nodes")
        sql_addrs = {node_id: sql_addr for node_id, _, _, _, sql_addr, *_ in members}
        [env_leader] = [node_id for node_id, _, env_role, *_ in members if env_role == "leader"]
        [(cluster_leader,)] = query("select node_id from mz_internal.mz_cluster_leaders")
        follower = min(sql_addrs.keys() - {env_leader, cluster_leader})
        node_ids = {Role.ENV_LEADER: env_leader, Role.CLUSTER_LEADER: cluster_leader, Role.FOLLOWER: follower}
        return self._nodes[sql_addrs[node_ids[role]]]

    def are_ready(self) -> bool:
        """Whether each node answers, and has a replica that has built the view."""
        for node in self._nodes.values():
            assert not node.has_exited(), f"{node.sql_addr} has exited by itself"
        try:
            for sql_addr in self._nodes:
                with connect(f"postgresql://{sql_addr}") as connection:
                    connection.execute("select from job_counts")
            return query("select count(*) from mz_internal.mz_replica_statuses where ready and hydrated") == [(len(self._nodes),)]
        except psycopg.Error as error:
            if not is_outage(error):
                raise
            return False

    def close(self) -> None:
        for node in self._nodes.values():
            node.close()
