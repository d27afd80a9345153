// Compares the buffered sends of the Python client with those of the previous release, in alternating runs.
//
//   scripts/build && bun test/bench/python-add-release.ts

import { $ } from 'bun'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { PYTHON, PYTHON_CLIENT } from '../support/python.ts'
import { LATEST_RELEASE } from '../support/releases.ts'

const ROUNDS = 5
const PROGRAM = `
import asyncio, json, sys, time
sys.path.insert(0, sys.argv[1])
from naru_client import AsyncProducer, Producer
RECORDS, PAYLOAD = 100_000, "x" * 100
def blocking():
    with Producer(brokers=sys.argv[2]) as producer:
        for _ in range(RECORDS):
            producer.add("t", PAYLOAD)
async def awaiting():
    async with AsyncProducer(brokers=sys.argv[2]) as producer:
        for _ in range(RECORDS):
            await producer.add("t", PAYLOAD)
def measure(run):
    started, used = time.monotonic(), time.process_time()
    run()
    return [RECORDS / (time.monotonic() - started), RECORDS / (time.process_time() - used)]
print(json.dumps(measure(blocking) + measure(lambda: asyncio.run(awaiting()))))`

await using cleanup = new AsyncDisposableStack()
const { folder } = cleanup.adopt(createScratchFolder('python-add'), ({ remove }) => remove())
const { commit } = LATEST_RELEASE
await $`git archive ${commit} src/client-python | tar -x -C ${folder}`.cwd(join(import.meta.dir, '../..'))
const broker = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data') }), (started) => started.kill())
await broker.setUp('PUT', '/v1/topics/t', { partitions: 1 })

const sources = [PYTHON_CLIENT, join(folder, 'src/client-python')]
const rates = sources.map((): number[][] => [])
// The first round only warms the broker up.
for (let round = 0; round <= ROUNDS; round++)
  for (const [i, source] of sources.entries()) {
    const measured = await $`${PYTHON} -c ${PROGRAM} ${source} ${broker.url}`.json()
    if (round > 0) rates[i].push(measured)
  }
for (const [column, name] of [
  'add',
  'add, by CPU time',
  'add with asyncio',
  'add with asyncio, by CPU time',
].entries()) {
  const [now, before] = rates.map((rounds) => rounds.map((one) => one[column]).sort((a, b) => a - b)[ROUNDS >> 1])
  console.log(`${name}: ${Math.round(now)} records/s, ${(now / before).toFixed(2)} times the rate of ${commit}`)
}
