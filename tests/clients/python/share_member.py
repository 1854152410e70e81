"""librdkafka's share consumer. lib/shares.py describes the arguments and the output.

It has one acquire mode, and does not renew."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer


def main(bootstrap, name, _mode, deliveries):
    config = {"bootstrap.servers": bootstrap, "group.id": name, "share.acknowledgement.mode": "explicit",
              "fetch.wait.max.ms": 50}
    left = int(deliveries)
    with ShareConsumer(config) as consumer:
        consumer.subscribe([name])
        while left > 0:
            for record in consumer.poll(0.1):
                assert not record.error(), record.error()
                value, count = record.value().decode(), record.delivery_count()
                how = AcknowledgeType.REJECT if value == "reject" else AcknowledgeType.ACCEPT
                if value == "poison" or (value, count) == ("retry", 1):
                    how = AcknowledgeType.RELEASE
                consumer.acknowledge(record, how)
                print(record.partition(), record.offset(), count, value, flush=True)
                left -= 1
            results = consumer.commit_sync()
            assert not any(results.values()), results


if __name__ == "__main__":
    main(*sys.argv[1:])
