"""The error that each client hands to the application in `group_failures.py`, as a regular expression.

../../manual/client-suites.md explains the missing entries.
"""

ERRORS = {
    "confluent-kafka-python": {
        "unknown-group": "GROUP_ID_NOT_FOUND",
        "large-metadata": "OFFSET_METADATA_TOO_LARGE",
        "short-session": "INVALID_SESSION_TIMEOUT",
        "long-transaction": "INVALID_TRANSACTION_TIMEOUT",
        "foreign-commit": "UNKNOWN_MEMBER_ID",
        "replaced-member": "Static consumer fenced",
        "instance-in-use": "instance ID is still used",
    },
    "aiokafka": {
        "large-metadata": "OffsetMetadataTooLarge",
        "empty-group-id": "InvalidGroupId",
        "short-session": "InvalidSessionTimeout",
        "long-transaction": "InvalidTransactionTimeout",
        "foreign-commit": "CommitFailedError",
    },
    "kafka-python": {
        "unknown-group": "GroupIdNotFound",
        "large-metadata": "OffsetMetadataTooLarge",
        "empty-group-id": "InvalidGroupId",
        "short-session": "InvalidSessionTimeout",
        "long-transaction": "InvalidTransactionTimeout",
        "foreign-commit": "CommitFailedError",
        "replaced-member": "FencedInstanceId",
    },
    "java": {
        "unknown-group": "GroupIdNotFound",
        "large-metadata": "OffsetMetadataTooLarge",
        "empty-group-id": "InvalidGroupId",
        "short-session": "InvalidSessionTimeout",
        "long-transaction": "transaction timeout is larger",
        "foreign-commit": "CommitFailedException",
        "replaced-member": "FencedInstanceId",
        "instance-in-use": "UnreleasedInstanceId",
    },
    "franz-go": {
        "unknown-group": "GROUP_ID_NOT_FOUND",
        "large-metadata": "OFFSET_METADATA_TOO_LARGE",
        "short-session": "INVALID_SESSION_TIMEOUT",
        "long-transaction": "INVALID_TRANSACTION_TIMEOUT",
        "foreign-commit": "UNKNOWN_MEMBER_ID",
        "replaced-member": "FENCED_INSTANCE_ID",
        "instance-in-use": "UNRELEASED_INSTANCE_ID",
    },
    "sarama": {
        "unknown-group": "group id does not exist",
        "large-metadata": "maximum for offset metadata",
        "empty-group-id": "group id was empty",
        "short-session": "session timeout is outside",
        "long-transaction": "transaction timeout is larger",
        "foreign-commit": "member is not known",
        "replaced-member": "same group.instance.id",
    },
    "kafkajs": {
        "unknown-group": "GROUP_ID_NOT_FOUND",
        "large-metadata": "metadata field of the offset request was too large",
        "empty-group-id": "must be a non-empty string",
        "short-session": "session timeout is not within",
        "long-transaction": "transaction timeout is larger",
    },
}
