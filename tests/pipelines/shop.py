"""The load. Step N appends the line N to a file of payments, and makes change N in PostgreSQL."""

import concurrent.futures
import contextlib
import pathlib
import threading

from launcher import wait_until

STEP_S = 0.1
LINE_BYTES = 7


class Shop:
    """`steps` counts the finished steps."""

    def __init__(self, home, database):
        self.file, self.database, self.steps = home / "payments", database, 0
        self.file.touch()
        database.run(pathlib.Path(__file__).with_suffix(".sql").read_text())

    @contextlib.contextmanager
    def working(self):
        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            work = pool.submit(self._work, is_over)
            try:
                yield
            finally:
                is_over.set()
                work.result()

    def await_steps(self, count):
        goal = self.steps + count
        wait_until(f"the load has made {count} steps", lambda: self.steps >= goal)

    def _work(self, is_over):
        with self.database.session() as session, self.file.open("a") as file:
            while not is_over.wait(STEP_S):
                number = self.steps + 1
                print(f"SELECT change({number});", file=session.stdin, flush=True)
                assert session.stdout.readline(), f"PostgreSQL refused change {number}"
                print(f"{number:0{LINE_BYTES - 1}}", file=file, flush=True)
                self.steps = number
