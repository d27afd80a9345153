// Uploads a real data set of 200,000 flights with curl under one Idempotency-Key. The broker is killed during the
// upload and restarted, and the upload is retried. Every flight must be stored exactly once and in order per key.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { runShellScript, ShellRun } from '../../support/shell.ts'
import { suiteRequiring } from '../../support/requirements.ts'

const { afterAll, test } = suiteRequiring('jq')

const FLIGHTS = join(import.meta.dir, '../../../node_modules/vega-datasets/data/flights-200k.json')
const FLIGHT_COUNT = 200_000
const PARTITIONS = 4
/** The broker is killed once it has stored this many records, which is well into the upload and far from its end. */
const RECORDS_BEFORE_KILL = 40_000
const UPLOAD_PROGRESS_TIMEOUT_MS = 30_000

const NUMBER_FLIGHTS_COMMAND = `jq -c 'to_entries[] | .value + {seq: .key}' "$FLIGHTS" > flights.ndjson`
const UPLOAD_COMMAND = `curl -fsS --limit-rate 4M -H 'Content-Type: application/x-ndjson' -H 'Idempotency-Key: flights-200k' \\
  -X POST -T flights.ndjson "$T/flights/records?keyPointer=/distance"`
const READ_BACK_COMMAND = `: > back.ndjson; cursor=
until grep -qis '^naru-caught-up: true' head.txt; do
  curl -fsS -D head.txt -H 'Accept: application/x-ndjson' \\
    "$T/flights/records?format=record&limit=100000&maxBytes=8MiB\${cursor:+&cursor=$cursor}" >> back.ndjson || exit 1
  cursor=$(tr -d '\\r' < head.txt | sed -n 's/^naru-cursor: //ip')
done`

const scratch = createScratchFolder('flights')
const data = join(scratch.folder, 'data')
let broker: BrokerProcess | null = null

afterAll(async () => {
  await broker?.kill()
  scratch.remove()
})

function shellEnvironment(): Record<string, string> {
  return { T: `${broker!.url}/v1/topics`, FLIGHTS }
}

async function countStoredRecords(): Promise<number> {
  const topic = await broker!.call<{ partitions: { highWatermark: number }[] }>('GET', '/v1/topics/flights')
  return topic.partitions.reduce((sum, partition) => sum + partition.highWatermark, 0)
}

interface FlightRecord {
  partition: number
  offset: number
  key: string
  value: { seq: number; distance: number }
}

test('a retried upload stores every record once and in key order after kill -9 interrupts the first attempt', async () => {
  broker = await BrokerProcess.start({ data })
  await runShellScript(NUMBER_FLIGHTS_COMMAND, scratch.folder, shellEnvironment())
  await broker.call('PUT', '/v1/topics/flights', { partitions: PARTITIONS })

  const first = new ShellRun(UPLOAD_COMMAND, scratch.folder, shellEnvironment())
  await pollUntilTrue(
    Date.now() + UPLOAD_PROGRESS_TIMEOUT_MS,
    async () => (await countStoredRecords()) >= RECORDS_BEFORE_KILL,
    20,
  )
  await broker.kill()
  expect((await first.result).code).not.toBe(0)

  broker = await BrokerProcess.start({ data })
  const kept = await countStoredRecords()
  expect(kept).toBeGreaterThanOrEqual(RECORDS_BEFORE_KILL)
  expect(kept).toBeLessThan(FLIGHT_COUNT)
  const answer = JSON.parse(await runShellScript(UPLOAD_COMMAND, scratch.folder, shellEnvironment())) as {
    count: number
  }
  expect(answer.count).toBe(FLIGHT_COUNT)
  expect(await countStoredRecords()).toBe(FLIGHT_COUNT)

  await runShellScript(READ_BACK_COMMAND, scratch.folder, shellEnvironment())
  const lines = (await Bun.file(join(scratch.folder, 'back.ndjson')).text()).trimEnd().split('\n')
  expect(lines.length).toBe(FLIGHT_COUNT)
  const seen = new Uint8Array(FLIGHT_COUNT)
  const lastOfKey = new Map<string, FlightRecord>()
  for (const line of lines) {
    const record = JSON.parse(line) as FlightRecord
    const { seq, distance } = record.value
    if (seen[seq] !== 0) throw new Error(`flight ${seq} is there twice`)
    seen[seq] = 1
    if (record.key !== String(distance)) throw new Error(`flight ${seq} has key ${record.key}, not ${distance}`)
    const last = lastOfKey.get(record.key)
    if (last !== undefined && (last.partition !== record.partition || last.value.seq >= seq)) {
      throw new Error(`key ${record.key}: flight ${seq} comes after ${last.value.seq}`)
    }
    lastOfKey.set(record.key, record)
  }
  expect(seen.every((count) => count === 1)).toBe(true)

  // A third upload is a complete replay and appends nothing.
  const replayed = await runShellScript(
    UPLOAD_COMMAND.replace('curl ', 'curl -D replay.txt '),
    scratch.folder,
    shellEnvironment(),
  )
  expect((JSON.parse(replayed) as { count: number }).count).toBe(FLIGHT_COUNT)
  expect(await Bun.file(join(scratch.folder, 'replay.txt')).text()).toMatch(/^idempotency-replayed: true/im)
  expect(await countStoredRecords()).toBe(FLIGHT_COUNT)
})
