// Compares the listener's responses with those that Apache Kafka gave to the same requests.

import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { APIS } from '../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { compareTranscripts, RECORDED_SEED, RECORDING_PATH, transcribeNaru } from './oracle/comparison.ts'
import type { Transcript } from './oracle/round.ts'

const recorded = JSON.parse(gunzipSync(readFileSync(RECORDING_PATH)).toString()) as Transcript

test('the recording covers every version of every request', () => {
  const served = Object.entries(APIS).flatMap(([api, { versionMin, versionMax }]) =>
    Array.from({ length: versionMax - versionMin + 1 }, (_, i) => `${api} v${versionMin + i}`),
  )
  expect(new Set(Object.keys(recorded).map((step) => step.split(' ', 2).join(' ')))).toEqual(new Set(served))
})

test('the responses differ from those of Kafka exactly as the manual says', async () => {
  expect(compareTranscripts(recorded, await transcribeNaru(RECORDED_SEED))).toEqual({ unlisted: [], obsolete: [] })
})
