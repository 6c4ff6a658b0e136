"""The programs of `leaving.py`: each kind of consumer, for threads and for asyncio.

`case.work(number)` stands for the work on a record, and returns True where the program should break out of its loop.
`case.keep` holds an object until the interpreter ends, as a global variable does.
"""

from mq_client import Queue

TOPIC = "numbers"


class Threads:
    def __init__(self, client):
        self.client = client

    def consume_inline(self, case):
        for record in self.client.consume(case.name, TOPIC):
            if case.work(record.offset):
                break

    def consume_batches(self, case):
        for batch in case.keep(self.client.consume_batches(case.name, TOPIC, max_records=1)):
            if case.work(batch.records[0].offset):
                break

    def consume_poll(self, case):
        with case.keep(self.client.consume(case.name, TOPIC, auto_commit=False)) as consumer:
            while records := consumer.poll(1, timeout=None):
                if case.work(records[0].offset):
                    break
                consumer.commit()

    def process(self, case):
        self.client.process(case.name, TOPIC, lambda batch: case.work(batch.records[0].offset) or {}, max_records=1)

    def work_inline(self, case):
        for job in self.client.work(case.name, TOPIC, prefetch=4, auto_accept=True):
            if case.work(job.record.offset):
                break

    def work_explicit(self, case):
        for job in case.keep(self.client.work(case.name, TOPIC, prefetch=4, auto_accept=False)):
            if case.work(job.record.offset):
                break
            job.accept()

    def work_handler(self, case):
        case.keep(self.client.work(case.name, TOPIC, prefetch=4)).run(lambda job: case.work(job.record.offset))

    def queue(self, case):
        items = Queue(TOPIC, self.client, group=case.name)
        while not case.work(items.get()):
            items.task_done()

    def producer(self, case):
        producer = case.keep(self.client.producer(linger=3600))
        for number in range(4):
            if case.work(number):
                break
            producer.send("sent", case.name)


class Asyncio:
    def __init__(self, client):
        self.client = client

    async def consume_inline(self, case):
        async for record in self.client.consume(case.name, TOPIC):
            if await case.work_async(record.offset):
                break

    async def consume_batches(self, case):
        async for batch in case.keep(self.client.consume_batches(case.name, TOPIC, max_records=1)):
            if await case.work_async(batch.records[0].offset):
                break

    async def consume_poll(self, case):
        async with case.keep(self.client.consume(case.name, TOPIC, auto_commit=False)) as consumer:
            while records := await consumer.poll(1, timeout=None):
                if await case.work_async(records[0].offset):
                    break
                await consumer.commit()

    async def process(self, case):
        async def handler(batch):
            await case.work_async(batch.records[0].offset)
            return {}

        await self.client.process(case.name, TOPIC, handler, max_records=1)

    async def work_inline(self, case):
        async for job in self.client.work(case.name, TOPIC, prefetch=4, auto_accept=True):
            if await case.work_async(job.record.offset):
                break

    async def work_explicit(self, case):
        async for job in case.keep(self.client.work(case.name, TOPIC, prefetch=4, auto_accept=False)):
            if await case.work_async(job.record.offset):
                break
            job.accept()

    async def work_handler(self, case):
        await case.keep(self.client.work(case.name, TOPIC, prefetch=4)).run(lambda job: case.work_async(job.record.offset))

    async def producer(self, case):
        producer = case.keep(self.client.producer(linger=3600))
        for number in range(4):
            if await case.work_async(number):
                break
            await producer.send("sent", case.name)
