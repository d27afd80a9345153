// The executable contains only a part of Bun. These tests compare it with the whole Bun, on which they run.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { cachingCronEvaluator } from '../../../src/edge/host/cron/cron-times.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { sampleRepetitions } from '../../support/repetitions.ts'

/** The encodings of the Encoding Standard that extend ASCII. */
const ENCODINGS = [
  ...['ibm866', 'koi8-r', 'koi8-u', 'macintosh', 'x-mac-cyrillic', 'windows-874'],
  ...['gbk', 'gb18030', 'big5', 'euc-jp', 'shift_jis', 'euc-kr'],
  ...[2, 3, 4, 5, 6, 7, 8, 10, 13, 14, 15, 16].map((part) => `iso-8859-${part}`),
  ...[0, 1, 2, 3, 4, 5, 6, 7, 8].map((page) => `windows-125${page}`),
]

const { folder, remove } = createScratchFolder('trimmed-runtime')
let broker: BrokerProcess

beforeAll(async () => void (broker = await BrokerProcess.start({ data: join(folder, 'data') })))
afterAll(async () => {
  await broker.kill()
  remove()
})

test('imports a file in every encoding', async () => {
  const expected = []
  for (const encoding of ENCODINGS) {
    const decoder = new TextDecoder(encoding as Bun.Encoding)
    const pairs = Array.from({ length: 94 }, (_, i) => [0xa1 + i, 0xfe - i])
    const bytes = pairs.filter((pair) => !decoder.decode(Uint8Array.from(pair)).includes('\ufffd')).flat()
    const body = Buffer.concat([Buffer.from('text\nx'), Buffer.from(bytes), Buffer.from('x\n')])
    const headers = { 'content-type': `text/csv; charset=${encoding}` }
    await fetch(`${broker.url}/v1/topics/files/records?format=csv`, { method: 'POST', headers, body })
    expect(bytes.length).toBeGreaterThan(0)
    expected.push({ text: `x${decoder.decode(Uint8Array.from(bytes))}x` })
  }
  expect(await broker.readValues('files')).toEqual(expected)
})

test('schedules in every time zone, in winter and in summer', async () => {
  const cron = '0 9 1 JAN,JUL *'
  const from = Date.UTC(new Date().getUTCFullYear() + 1, 2)
  await broker.setUp('PUT', '/v1/topics/mail', {})
  for (const timeZone of sampleRepetitions(Intl.supportedValuesOf('timeZone'), 20)) {
    const schedule = { cron, timeZone, from, topic: 'mail', record: { value: 1 } }
    const { nextTimes } = await broker.setUp<{ nextTimes: number[] }>('PUT', '/v1/schedules/one', schedule)
    const july = cachingCronEvaluator.next(cron, timeZone, from)!
    expect(nextTimes.slice(0, 2), timeZone).toEqual([july, cachingCronEvaluator.next(cron, timeZone, july)!])
  }
})

test('names the source files and lines in the stack trace of a crash', async () => {
  const preload = join(folder, 'fail-on-signal.js')
  await Bun.write(
    preload,
    `process.on('SIGUSR2', () => {
      const now = performance.now
      performance.now = () => {
        performance.now = now
        throw new Error('planted')
      }
    })`,
  )
  const environment = { BUN_OPTIONS: `--preload ${preload}` }
  const crashing = await BrokerProcess.start({ data: join(folder, 'crashing'), environment })
  try {
    process.kill(crashing.pid, 'SIGUSR2')
    await waitUntil(() => crashing.output.includes('planted'))
    expect(crashing.output).toMatch(/planted.*\(src\/[\w/-]+\.ts:\d+:\d+\)/s)
  } finally {
    await crashing.kill()
  }
})
