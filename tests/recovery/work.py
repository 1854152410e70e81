"""Random work of all features. A step may fail while a node is away: what counts is what the source has afterwards."""

import collections
import concurrent.futures
import contextlib
import itertools
import json
import random
import threading
import time

import confluent_kafka as kafka
from confluent_kafka import admin
from state import config, patiently

ORDERS = 200
SETTINGS = ["retention.ms=86400000", "retention.bytes=900000000", "max.message.bytes=500000",
            "message.timestamp.type=CreateTime", "key.schema.validation=id", "value.schema.validation=id"]
RULES = ["--operation=read --topic=*", "--operation=write --topic=e --prefix", "--operation=all --topic=keys",
         "--operation=all --topic=secret- --prefix --deny", "--operation=read --topic=strict --deny"]
numbers = itertools.count()
done = collections.Counter()


def within(seconds, call, *arguments):
    """Fails like a step if the call does not return in time, and leaves it behind."""
    outcome = concurrent.futures.Future()

    def run():
        try:
            outcome.set_result(call(*arguments))
        except kafka.KafkaException as error:
            outcome.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    try:
        return outcome.result(seconds)
    except TimeoutError:
        print(f"  {call.__name__} hangs in the client")
        raise RuntimeError(f"{call.__name__} took more than {seconds} s") from None


class Worker:
    """The admin of the cluster or of a tenant."""

    def __init__(self, user, dice):
        self.user, self.dice, self.admin = user, random.Random(dice.random()), admin.AdminClient(config(user))
        self.producer = kafka.Producer(config(user, enable_idempotence=True, message_timeout_ms=30_000,
                                              compression_type=dice.choice(["none", "lz4", "zstd", "gzip"])))
        self.job, self.billed = None, 0

    def run(self, line, *more, text=""):
        return self.user.run(*line.split(), *more, text=text)

    def prepare(self):
        for line in ["events -p 3", "orders -p 1", "invoices -p 1", "input -p 1",
                     "strict -p 1 -c value.schema.validation=payload",
                     "keys -p 2 -c cleanup.policy=compact -c max.compaction.lag.ms=500 -c min.cleanable.dirty.ratio=0"]:
            self.run(f"topic create {line}")
        self.run("topic produce orders", text="order\n" * ORDERS)
        self.run("query create copy --sql", "INSERT INTO sink SELECT n FROM input")
        for step in (self.produce, self.feed, self.bill, self.commit, self.register, self.grant, self.grant):
            patiently(step)

    def produce(self):
        for _ in range(self.dice.randint(1, 60)):
            value = f"{next(numbers)} " + "x" * self.dice.choice([0, 10, 3_000])
            self.producer.produce("events", value, str(next(numbers)), headers={"from": "drill"})
            self.producer.produce("keys", self.dice.choice([value, value, None]), f"k{self.dice.randrange(40)}")
        self.producer.flush()

    def feed(self):
        self.producer.produce("input", json.dumps({"n": next(numbers)}))
        self.producer.flush()

    def begin_bill(self):
        """The job writes an invoice for each order, and commits its position with it."""
        job, self.job = self.job, None
        if job is None:
            job = kafka.Producer(config(self.user, transactional_id="job", transaction_timeout_ms=30_000))
            job.init_transactions(30)
        with contextlib.closing(kafka.Consumer(config(self.user, group_id="job"))) as consumer:
            job.begin_transaction()
            job.produce("invoices", str(self.billed + 1))
            position = [kafka.TopicPartition("orders", 0, self.billed + 1)]
            # While a node restarts, librdkafka may ignore its timeout for good (its issues 5456 and 5511).
            within(32, job.send_offsets_to_transaction, position, consumer.consumer_group_metadata(), 30)
        job.flush()
        return job

    def bill(self):
        job = self.begin_bill()
        if self.billed and self.dice.random() < 0.3:
            job.abort_transaction(30)
        else:
            job.commit_transaction(30)
            self.billed += 1
        self.job = job

    def commit(self):
        group = f"group-{self.dice.randrange(12)}"
        position = kafka.TopicPartition("orders", 0, self.dice.randrange(ORDERS), f"note {next(numbers)}")
        self.admin.alter_consumer_group_offsets([kafka.ConsumerGroupTopicPartitions(group, [position])])[group].result()

    def delete_records(self):
        self.user.call(f"DELETE /topics/orders/partitions/0/records?before={self.dice.randrange(ORDERS)}")

    def alter(self):
        self.run(f"topic alter strict -c {self.dice.choice(SETTINGS)}")

    def grow(self):
        count = len(self.admin.list_topics(timeout=15).topics["events"].partitions)
        self.run(f"topic alter events --partitions {count + 1}")

    def create(self):
        name = f"extra-{next(numbers)}"
        self.run(f"topic create {name} -p 1")
        self.run(f"topic produce {name}", text="first\n")

    def register(self):
        schema = {"type": "fixed", "name": "F", "size": next(numbers) + 1}
        self.run(f"schema create subject-{next(numbers)}", text=json.dumps(schema))

    def grant(self):
        self.run(f"acl create --user=ann {self.dice.choice(RULES)}")

    def revoke(self):
        self.run(f"acl delete --yes --user=ann {self.dice.choice(RULES)}")

    def work(self, count, *, only_records=False):
        steps = [self.produce, self.feed, self.bill] * 2
        if not only_records:
            steps += [self.commit, self.commit, self.delete_records, self.alter, self.grow, self.create, self.register,
                      self.grant, self.revoke]
        for step in self.dice.choices(steps, k=count):
            done["tried"] += 1
            with contextlib.suppress(RuntimeError, kafka.KafkaException):
                step()
                done["succeeded"] += 1


@contextlib.contextmanager
def meanwhile(*jobs):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = [pool.submit(job) for job in jobs]
        yield
        for job in running:
            job.result()


def restart(dice, *beds):
    """A job that ends a node of one of the beds soon, and starts it again."""
    node, after_s, away_s = dice.choice(dice.choice(beds).nodes), dice.uniform(0, 1.5), dice.choice([0, 0, 1, 6])
    end = dice.choice([node.kill, node.kill, node.stop])

    def job():
        time.sleep(after_s)
        end()
        time.sleep(away_s)
        node.start()

    return job
