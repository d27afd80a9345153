// Sends the same seeded requests to a broker of either kind, and compares the transcripts.

import { join } from 'node:path'
import { KAFKA_DIFFERENCES } from '../../../../scripts/generators/reference/kafka.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { BrokerProcess, createScratchFolder } from '../../../support/broker-process.ts'
import { kafkaPortOf } from '../../../support/kafka/wire-client.ts'
import { clusterSteps, settingSteps, topicSteps } from './admin-steps.ts'
import { consumerSteps, staticConsumerSteps } from './consumer-steps.ts'
import { memberSteps, offsetSteps, staticMemberSteps } from './group-steps.ts'
import { readSteps, writeSteps } from './record-steps.ts'
import { Round, type Transcript } from './round.ts'
import { fencingSteps, transactionSteps, epochSteps } from './transaction-steps.ts'
import { oldVersionSteps } from './old-version-steps.ts'

/** Kafka's transcript for `RECORDED_SEED`. test/nightly/kafka/oracle.test.ts verifies and rewrites it. */
export const RECORDING_PATH = join(import.meta.dir, 'kafka-responses.json.gz')
export const RECORDED_SEED = 1

const SCRIPTS = [
  clusterSteps,
  topicSteps,
  settingSteps,
  readSteps,
  writeSteps,
  offsetSteps,
  memberSteps,
  staticMemberSteps,
  consumerSteps,
  staticConsumerSteps,
  transactionSteps,
  fencingSteps,
  epochSteps,
]
const ROUNDS = Math.max(...Object.values(APIS).map(({ versionMin, versionMax }) => versionMax - versionMin + 1))

/** The broker must not create topics automatically. The one at `oldPort` gets the versions that Kafka 4 lacks. */
export async function transcribe(port: number, seed: number, oldPort = port): Promise<Transcript> {
  const transcript: Transcript = {}
  const run = async (script: (round: Round) => Promise<void>, number: number): Promise<void> => {
    using round = new Round(port, seed, number, transcript)
    await script(round)
  }
  await Promise.all(SCRIPTS.flatMap((script) => Array.from({ length: ROUNDS }, (_, number) => run(script, number))))
  for (const version of [0, 1]) {
    using round = new Round(oldPort, seed, version, transcript)
    await oldVersionSteps(round, version)
  }
  return Object.fromEntries(Object.entries(transcript).sort(([a], [b]) => (a < b ? -1 : 1)))
}

export async function transcribeNaru(seed: number): Promise<Transcript> {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('kafka-oracle'), ({ remove }) => remove())
  const broker = await BrokerProcess.start({
    data: folder,
    flags: ['--kafka-port', '0', '--auto-create-topics', 'false'],
  })
  cleanup.defer(() => broker.kill())
  return await transcribe(kafkaPortOf(broker), seed)
}

/** Returns the differences that the manual does not list, and the listed ones that did not occur. */
export function compareTranscripts(kafka: Transcript, naru: Transcript): { unlisted: string[]; obsolete: string[] } {
  const found = Object.keys({ ...kafka, ...naru }).flatMap((step) =>
    findDifferences(kafka[step], naru[step], `${step.replace(/ v\d+(.*) #\d+$/, '$1')}: `),
  )
  return {
    unlisted: [...new Set(found)].filter((line) => !KAFKA_DIFFERENCES.some(({ seenAs }) => seenAs?.test(line))),
    obsolete: KAFKA_DIFFERENCES.filter(({ seenAs }) => seenAs && !found.some((line) => seenAs.test(line))).map(
      ({ text }) => text,
    ),
  }
}

function findDifferences(kafka: unknown, naru: unknown, path: string): string[] {
  if (Bun.deepEquals(kafka, naru)) return []
  if (!(kafka instanceof Object && naru instanceof Object))
    return [`${path} is ${JSON.stringify(naru)}, but ${JSON.stringify(kafka)} in Kafka`]
  return Object.keys({ ...kafka, ...naru }).flatMap((key) =>
    findDifferences(Reflect.get(kafka, key), Reflect.get(naru, key), `${path}/${key}`),
  )
}
