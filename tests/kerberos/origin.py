"""An Apache Kafka that takes tickets and issues delegation tokens."""

from estate import by_name
from lib import kafka
from realm import SERVICE

PASSWORD, USERS = "hush-hush", ("admin", "ann", "bob", "eve")
SETTINGS = f"""listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT
inter.broker.listener.name=PLAINTEXT
sasl.enabled.mechanisms=GSSAPI,PLAIN
sasl.kerberos.service.name=kafka
delegation.token.secret.key={PASSWORD}
offsets.topic.num.partitions=1
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:kafka;User:ANONYMOUS
listener.name.plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
{" ".join(f'user_{user}="{PASSWORD}"' for user in USERS)};
listener.name.plaintext.gssapi.sasl.jaas.config="""


class Origin(kafka.Kafka):
    def __init__(self, estate, more=""):
        self._config = estate.config
        super().__init__(estate.home, more=f"{SETTINGS}{estate.jaas(SERVICE)}\n{more}")
        self.properties = self._home / "server.properties"
        with self.properties.open("a") as file:
            file.write(f"advertised.listeners=PLAINTEXT://{by_name(self.bootstrap)}\n")

    def _java(self, *words):
        return ["setpriv", "--pdeathsig=KILL", *super()._java(f"-Djava.security.krb5.conf={self._config}", *words)]
