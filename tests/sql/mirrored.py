"""Stored queries through a failover and a failback."""

import backends
from launcher import wait_until


def check(east, *_):
    """A query whose rows would come twice is refused. It says that its sink is a mirror, and that it cannot go on."""
    create = ["query", "create", "copy", "--sql=INSERT INTO copied SELECT n FROM t"]

    def await_rows(site, count):
        sql = ["sql", "SELECT n FROM copied", "--format=json"]
        wait_until(f"the sink has {count} rows", lambda: site.user.attempt(*sql).stdout.count("{") == count)

    def said(site, *words):
        done = site.user.attempt(*words)
        assert done.returncode == 0, done
        return done.stdout + done.stderr

    east.load("t", [(0, {"n": 1})])
    said(east, *create)
    with backends.broker(east.binary) as west:
        west.run("mirror", "create", "dr", "--source", east.user.bootstrap, "--topics=t,copied")
        await_rows(west, 1)
        refused = west.user.attempt(*create)
        assert refused.returncode == 1 and "come again" in refused.stderr, refused
        said(west, *create, "--append")
        wait_until("describe names the mirror", lambda: "read-only" in west.run("query", "describe", "copy"))
        west.run("mirror", "failover", "dr")
        await_rows(west, 2)
        east.run("topic", "produce", "t", text='{"n":2}')
        await_rows(east, 2)
        east.run("mirror", "failback", "back", "--source", west.user.bootstrap, "--save-to", east.folder / "tail")
        assert "pause again" in said(east, "query", "resume", "copy")
    return []
