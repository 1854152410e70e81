"""Runs the commands of a runbook, as they stand on its page."""

import re

from lab import ROOT, eventually, hurried

FOLDER = ROOT / "ops/manual/runbooks"
CAUSE, PROOF = "Find the cause", "Proof of recovery"
# A command that only looks may report trouble by its exit code. But it must exist, and understand its arguments.
BROKEN = re.compile(r"command not found|syntax error|unbound variable|No such file|jq: error|--help|^awk:", re.M)


class Runbook:
    """A page, and which of its blocks have not run yet."""

    def __init__(self, lab, name):
        self.lab, self.text, self.variables, self.alerts = lab, (FOLDER / f"{name}.md").read_text(), {}, set()
        self.blocks = {}
        for section in re.split(r"^#+ ", self.text, flags=re.M)[1:]:
            if blocks := re.findall(r"^```sh\n(.*?)^```", section, flags=re.M | re.S):
                self.blocks[section.splitlines()[0]] = "set -u\n" + hurried("".join(blocks))
        self.left = set(self.blocks)

    def set(self, **variables):
        """Sets the variables that the page asks its reader for."""
        self.variables |= {name: str(value) for name, value in variables.items()}

    def fires(self, *alerts):
        """Waits for alerts that lead to this page."""
        for alert in alerts:
            assert f"`{alert}`" in self.text, f"the page does not name {alert}"
            eventually(f"{alert} fires", lambda alert=alert: alert in self.lab.firing())
        self.alerts |= set(alerts)

    def shows(self, node, *patterns, heading=CAUSE):
        """Runs a block that changes nothing, until its output matches all these regular expressions."""
        def attempt():
            _, output = node.run(self.blocks[heading], self.variables)
            assert not BROKEN.search(output), output
            assert all(re.search(pattern, output) for pattern in patterns), output
            return True
        eventually(f"`{heading}` shows {patterns}", attempt)
        self.left.discard(heading)

    def do(self, node, heading):
        """Runs a block once. All its commands must succeed."""
        node.must(self.blocks[heading], self.variables)
        self.left.discard(heading)

    def is_not_recovered(self, node):
        code, output = node.run(f"set -e\n{self.blocks[PROOF]}", self.variables)
        assert code != 0, f"the proof passes during the incident:\n{output}"
        assert not BROKEN.search(output), output

    def is_recovered(self, node):
        """Waits until the proof passes, and the alerts have ended."""
        eventually("the proof passes", lambda: node.must(self.blocks[PROOF], self.variables) or True)
        self.left.discard(PROOF)
        eventually(f"{self.alerts} end", lambda: not self.alerts & self.lab.firing())
