"""kafka-configs and kafka-acls manage a user over SASL_SSL. That user's console clients show each change."""

from lib.java_tools import CONFIGS, CONSUMER, NO_ERROR, Call, Tools, judge
from lib.outcome import Outcome

# `security init` writes the admin's file.
ADMIN = "--bootstrap-server {server} --command-config {work}/admin.properties"
USER = "--bootstrap-server {server} --command-config {work}/app.properties"
ENTITY = "--entity-type users --entity-name app"
# An idempotent producer without rights is refused its id, before it names a topic.
PRODUCE = ("ConsoleProducer", "--topic orders --command-property enable.idempotence=false", "first\n", USER)
CALLS = [
    Call("create a user", "Completed updating config for user app", CONFIGS,
         f"--alter {ENTITY} --add-config-file {{work}}/credential.properties", server=ADMIN),
    Call("describe the user", "user-principal 'app' are SCRAM-SHA-512=iterations=8192", CONFIGS,
         f"--describe {ENTITY}", server=ADMIN),
    Call("allow a producer and a consumer", NO_ERROR, "AclCommand",
         "--add --allow-principal User:app --producer --consumer --topic orders --group readers", server=ADMIN),
    Call("list the ACLs", r"name=readers, patternType=LITERAL\)`:\s+\(principal=User:app, host=\*, operation=READ, "
         r"permissionType=ALLOW\)", "AclCommand", "--list --group readers", server=ADMIN),
    # The producer's ACLs let it create the topic. It warns until the topic is there.
    Call("produce", "!Exception", *PRODUCE),
    Call("consume", "first\n.*total of 1 messages", CONSUMER,
         "--topic orders --group readers --from-beginning --max-messages 1", server=USER),
    Call("change ACLs without the right", "ClusterAuthorizationException", "AclCommand",
         "--add --allow-principal User:app --operation All --cluster", server=USER),
    Call("remove an ACL", NO_ERROR, "AclCommand",
         "--remove --force --allow-principal User:app --operation Write --topic orders", server=ADMIN),
    Call("produce without the right", "TopicAuthorizationException", *PRODUCE),
    Call("delete the user", "Completed updating config for user app", CONFIGS,
         f"--alter {ENTITY} --delete-config SCRAM-SHA-512", server=ADMIN),
    Call("log in as the deleted user", "SaslAuthenticationException", "TopicCommand", "--list", server=USER),
]


def run(files, address, log):
    """Yields an outcome for each call, in order: later calls see what earlier ones did."""
    password, tools = files.password("app"), Tools(log)
    files.put("credential.properties", f"SCRAM-SHA-512=iterations=8192,password={password}\n")
    files.java_login("app", "app", "SCRAM-SHA-512", password)
    for call in CALLS:
        yield Outcome(f"secured-tools: {call.name}", *judge(call, {"server": address, "work": str(files.home)}, tools))
