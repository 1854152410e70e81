"""Tellers move money between two topics in transactions. Whatever a recovery loses, the sum stays 0."""

import contextlib
import functools
import random
import threading
from collections.abc import Iterator

import confluent_kafka as kafka
from launcher import User, wait_until
from state import MONEY, PATIENCE_S, config, patiently, prefix_of, read
from work import meanwhile

ACCOUNTS = [(topic, index) for topic in MONEY for index in range(2)]
TELLERS = 2


def open_accounts(user: User) -> None:
    for topic in MONEY:
        user.run("topic", "create", topic, "-p", "2")


def tell(user: User, name: str, commits: list[int], is_over: threading.Event) -> None:
    """Transfers without a pause. After a failure it starts again."""
    dice = random.Random(name)
    while not is_over.is_set():
        with contextlib.suppress(kafka.KafkaException):
            teller = kafka.Producer(config(user, transactional_id=name, linger_ms=0, transaction_timeout_ms=10_000))
            teller.init_transactions(10)
            while not is_over.is_set():
                amount, (debit, credit) = dice.randrange(1, 10**6), dice.sample(ACCOUNTS, 2)
                teller.begin_transaction()
                for (topic, index), change in ((debit, -amount), (credit, amount)):
                    teller.produce(topic, str(change), partition=index)
                teller.commit_transaction(10)
                commits.append(amount)


@contextlib.contextmanager
def transfers(*users: User) -> Iterator[None]:
    """Keeps the tellers of these users busy, so that no instant is quiet."""
    is_over = threading.Event()
    tellers: list[tuple[User, str, list[int]]] = [
        (user, f"teller-{number}", []) for user in users for number in range(TELLERS)]
    with meanwhile(*(functools.partial(tell, *teller, is_over) for teller in tellers)):
        try:
            wait_until("all tellers work", lambda: all(len(commits) > 20 for *_, commits in tellers), PATIENCE_S)
            yield
        finally:
            is_over.set()


def audit(what: str, *users: User) -> None:
    for user in users:
        changes = [int(one.value()) for one in patiently(functools.partial(read, user, ACCOUNTS))]
        assert changes and sum(changes) == 0, f"{what}: {len(changes)} changes of {user.login} add up to {sum(changes)}"
        print(f"{what}: {len(changes) // 2} whole transfers in {prefix_of(user)}{MONEY[0]} and {MONEY[1]}")
