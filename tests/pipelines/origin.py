"""The Apache Kafka on which the journey begins. It has logins and ACLs, and offers its users as a `Bed` does."""

import secrets

from jvm import login_of
from launcher import ADMIN
from lib import kafka, migration, tools

# Only the controller's listener has no login.
SETTINGS = f"""listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT
inter.broker.listener.name=PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{ADMIN};User:ANONYMOUS
listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required """


class Origin(kafka.Kafka):
    def __init__(self, binary, logs, logins):
        self.binary, self.password = binary, secrets.token_hex()
        users = " ".join(f'user_{login}="{self.password}"' for login in (ADMIN, *logins))
        own = f'username="{ADMIN}" password="{self.password}"'
        super().__init__(logs, more=f"{migration.SETTINGS}{SETTINGS}{own} {users};\n")
        self.operator = self.user(ADMIN)

    def _java(self, *words):
        # Kafka has a session of its own, so it would outlive a suite that is killed.
        return ["setpriv", "--pdeathsig=KILL", *super()._java("-XX:+UseSerialGC", *words)]

    def user(self, login):
        return KafkaUser(self, login, self._home)


class KafkaUser:
    def __init__(self, origin, login, home):
        self._origin, self._login, self._home = origin, login, home

    def librdkafka(self):
        return {"bootstrap.servers": self._origin.bootstrap, "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "PLAIN", "sasl.username": self._login, "sasl.password": self._origin.password}

    def profile(self):
        file = self._home / f"{self._login}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in login_of(self).items()))
        return file

    def run(self, *words):
        return tools.run([self._origin.binary, *words, "--profile", self.profile(), "-b", self._origin.bootstrap])
