"""What the conformance suite leaves out of schedules: the client for asyncio, null fields, and intervals in seconds."""

import asyncio
import math
from datetime import timedelta

import pytest
from mq_client import AsyncClient, Error


def test_the_async_client_has_all_calls(broker, new_topic):
    topic = new_topic()

    async def main():
        async with AsyncClient(broker.address) as client:
            change = await client.schedule(topic, "0 2 29 2 *", zone="Europe/Berlin", topic=topic, value=b"sales")
            assert change.created

            await client.pause_schedule(topic)
            [info] = await client.list_schedules(topic)
            assert (info.cron, info.zone, info.paused, info.next_time) == ("0 2 29 2 *", "Europe/Berlin", True, None)
            assert await client.run_schedule(topic) == (topic, 0, 0)

            await client.resume_schedule(topic)
            [info] = await client.list_schedules(topic)
            assert info.next_time == change.next_time

            assert await client.delete_schedule(topic)
            with pytest.raises(Error, match="UNKNOWN_SCHEDULE"):
                await client.run_schedule(topic)

    asyncio.run(main())


def test_a_listed_record_keeps_a_null_key_and_an_empty_value(client, new_topic):
    topic = new_topic()
    client.schedule(topic, every=3600, topic=topic, value=b"")
    [info] = client.list_schedules(topic)

    assert (info.record.HasField("key"), info.record.HasField("value")) == (False, True)
    assert not client.schedule(info.name, every=info.every, topic=info.topic, value=info.record).changed


@pytest.mark.parametrize("every", [0, -1, 1.0005, math.inf, math.nan, timedelta(seconds=5)])
def test_an_interval_is_not_taken_for_another(client, every):
    with pytest.raises((TypeError, ValueError), match="every is"):
        client.schedule("never", "@daily", every=every, topic="unused")
