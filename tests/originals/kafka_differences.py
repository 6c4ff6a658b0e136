"""Recognises the differences from Kafka that docs/use/differences.md lists. Each rule is as narrow as its row."""

import decimal

HOUR_MS = 3_600_000
AHEAD_LIMIT = "message.timestamp.after.max.ms"
DEFAULTS = {"max.compaction.lag.ms": "604800000", AHEAD_LIMIT: str(2**63 - 1)}
TOO_LARGE = "OFFSET_METADATA_TOO_LARGE"
DIVERGING = {"records-ahead", "subtract-blanks"}


def other_default(earlier, step, original, mq):
    if step[0] != "config" or step[3] not in DEFAULTS or isinstance(original, str):
        return False
    [[[_, is_override, *rest]]] = original
    return not is_override and mq == [[[DEFAULTS[step[3]], False, *rest]]]


def is_set(earlier, topic, name):
    """Whether the steps so far have left a config set on a topic."""
    found = False
    for step, answer in earlier:
        is_change = step[0] in ("create", "alter", "replace") and step[2] == topic and not step[-1]
        if not is_change or (isinstance(answer, str) and answer != "ok"):
            continue
        named = [config for config in step[-2] if name in config]
        if named or step[0] != "alter":
            found = any(config[0] != "delete" for config in named)
    return found


def records_ahead(earlier, step, original, mq):
    if step[0] != "produce" or all(record[0] <= HOUR_MS for record in step[5]):
        return False
    return original in ("INVALID_TIMESTAMP", "INVALID_RECORD") and not is_set(earlier, step[2], AHEAD_LIMIT)


def meaning(value):
    try:
        return decimal.Decimal(value)
    except decimal.InvalidOperation:
        return value.replace(" ", "").lower()


def created_spelling(earlier, step, original, mq):
    if step[0] != "create" or isinstance(original, str) or isinstance(mq, str):
        return False
    first, second = ([count, {name: meaning(value) for name, value in configs.items()}] for count, configs in (original, mq))
    return first == second


def two_faults(earlier, step, original, mq):
    if step[0] == "commit" and original.keys() == mq.keys():
        return all(mq[it] == code or (code, mq[it]) == ("UNKNOWN_MEMBER_ID", TOO_LARGE) for it, code in original.items())
    return step[0] == "create" and (original, mq) == ("INVALID_REPLICATION_FACTOR", "INVALID_PARTITIONS")


def refused_commit(earlier, step, original, mq):
    commits = [(it[2], answer.values()) for it, answer in earlier if it[0] == "commit"]
    groups = {name for name, codes in commits if TOO_LARGE in codes and "ok" not in codes}
    if step[0] == "list_groups":
        return all(it in original for it in mq) and all(it in mq or it[0] in groups for it in original)
    is_unknown = mq in ("GROUP_ID_NOT_FOUND", ["Dead", "", "", 0])
    return step[0] in ("describe_group", "forget", "delete_group") and step[2] in groups and is_unknown


def trimmed_maximum(earlier, step, original, mq):
    if step[0] != "offset" or step[4] != "max_timestamp" or isinstance(original, str) or isinstance(mq, str):
        return False
    starts = [answer[0] for it, answer in earlier if it[0] == "trim" and it[2:4] == step[2:4] and isinstance(answer, list)]
    return bool(starts) and 0 <= original[0] < starts[-1] and (mq[0] == -1 or mq[0] >= starts[-1])


def subtract_blanks(earlier, step, original, mq):
    """Whether the topic's policy has differed since `compact` was subtracted from a list in which it had blanks."""
    has_blanks = False
    for it, answer in earlier:
        is_change = it[0] in ("create", "alter", "replace") and it[2] == step[2] and not it[-1]
        if not is_change or (isinstance(answer, str) and answer != "ok"):
            continue
        if has_blanks and ["subtract", "cleanup.policy", "compact"] in it[-2]:
            return step[0] in ("overrides", "config", "produce", "trim")
        values = [config[-1] for config in it[-2] if config[:-1] in (["cleanup.policy"], ["set", "cleanup.policy"])]
        has_blanks = " compact" in values[0] if values else has_blanks
    return False


RULES = [other_default, records_ahead, created_spelling, two_faults, refused_commit, trimmed_maximum, subtract_blanks]


def intended(earlier, step, original, mq):
    names = (rule.__name__.replace("_", "-") for rule in RULES if rule(earlier, step, original, mq))
    return next(names, None)
