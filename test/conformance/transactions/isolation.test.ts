// Tests isolation levels: consumers see only committed records unless they request `isolation=uncommitted`.

import { expect, test } from 'bun:test'
import { batchBytesOf, RecordReader } from '../../../src/core/storage/record/index.ts'
import { bunCodec } from '../../../src/edge/host/index.ts'
import {
  sendRequest,
  createTopic,
  expectProblem,
  uniqueTopicName,
  sendGet,
  ACCEPT_NDJSON,
  sendPost,
  sendJson,
} from '../client.ts'
import { expectOk, uniqueGroupName, GroupTestClient } from '../groups/group-client.ts'
import { forEachTarget } from '../target.ts'

function decodeBatchValues(batches: Uint8Array): string[] {
  const values: string[] = []
  const reader = new RecordReader()
  for (let at = 0; at < batches.length; at += batchBytesOf(batches, at)) {
    expect(reader.open(batches, at, bunCodec)).toBe(true)
    for (let record = reader.next(); record !== null; record = reader.next()) {
      values.push(new TextDecoder().decode(record.value.subarray(record.valueStart, record.valueEnd)))
    }
  }
  return values
}

forEachTarget((target) => {
  /**
   * Creates a topic with, in order, a plain record, records of an aborted, a committed and an open transaction, and a
   * final plain record.
   */
  async function mixedTopic(): Promise<{ topic: string; open: string }> {
    const topic = uniqueTopicName()
    await createTopic(target(), topic, 1)
    const put = async (value: string, transaction: string | null = null): Promise<void> => {
      const query = transaction === null ? '' : `?transaction=${transaction}`
      expectOk(await sendPost(target(), `/v1/topics/${topic}/records${query}`, value))
    }
    const begin = async (): Promise<string> =>
      String((await sendJson(target(), 'POST', '/v1/transactions', {})).json['transaction'])
    const [aborted, committed, open] = [await begin(), await begin(), await begin()]
    await put('plain')
    await put('aborted', aborted)
    await put('committed', committed)
    expectOk(await sendRequest(target(), 'POST', `/v1/transactions/${aborted}/abort`))
    expectOk(await sendRequest(target(), 'POST', `/v1/transactions/${committed}/commit`))
    await put('open', open)
    await put('behind')
    return { topic, open }
  }

  const SEEN = ['plain', 'committed']
  const ALL = ['plain', 'aborted', 'committed', 'open', 'behind']

  test('every fetch format returns only committed records by default and all records with isolation=uncommitted', async () => {
    const { topic } = await mixedTopic()
    const group = new GroupTestClient(target, uniqueGroupName())
    await group.join('m', { topics: [topic] })
    for (const [query, values] of [
      ['', SEEN],
      ['isolation=committed', SEEN],
      ['isolation=uncommitted', ALL],
    ] as const) {
      const records = expectOk(await sendGet(target(), `/v1/topics/${topic}/records?${query}`))['records']
      expect(records).toMatchObject(values.map((value) => ({ value })))
      const lines = await sendGet(target(), `/v1/records?topics=${topic}&${query}`, ACCEPT_NDJSON)
      expect(lines.text).toBe(values.map((value) => `"${value}"\n`).join(''))
      const stored = await target().fetch(`/v1/topics/${topic}/partitions/0/batches?${query}`)
      expect(decodeBatchValues(new Uint8Array(await stored.arrayBuffer()))).toEqual([...values])
      const polled = await group.poll('m', query)
      expect(polled.records).toMatchObject(values.map((value) => ({ value })))
    }
    const asked = `/v1/topics/${topic}/records?isolation=`
    expectProblem(await sendGet(target(), `${asked}snapshot`), 400, 'malformed')
  })

  test('a fetch stops at the last stable offset and reports that an open transaction blocks it', async () => {
    const { topic, open } = await mixedTopic()
    const path = `/v1/topics/${topic}/records`
    const held = expectOk(await sendGet(target(), path))
    const [place] = held['partitions'] as { nextOffset: number; highWatermark: number; heldBy?: string }[]
    expect([held['caughtUp'], place]).toMatchObject([true, { nextOffset: 5, highWatermark: 7, heldBy: 'transaction' }])
    const all = expectOk(await sendGet(target(), `${path}?isolation=uncommitted`))
    expect(all['partitions']).toMatchObject([{ nextOffset: 7 }])
    expect(JSON.stringify(all)).not.toContain('heldBy')
    const described = expectOk(await sendGet(target(), `/v1/topics/${topic}/partitions/0`))
    expect(described).toMatchObject({ highWatermark: 7, lastStableOffset: 5 })
    const waiting = sendGet(target(), `${path}?cursor=${String(held['cursor'])}&wait=10s`)
    expectOk(await sendRequest(target(), 'POST', `/v1/transactions/${open}/abort`))
    expect(expectOk(await waiting)).toMatchObject({ records: [{ value: 'behind' }], caughtUp: true })
  })

  test('a streaming fetch with until=latest waits for an open transaction within its range', async () => {
    const { topic, open } = await mixedTopic()
    const query = 'from=earliest&until=latest&follow=true'
    const reading = sendGet(target(), `/v1/topics/${topic}/records?${query}`, ACCEPT_NDJSON)
    const page = await sendGet(target(), `/v1/topics/${topic}/records?from=earliest&until=latest`)
    expect(expectOk(page)).toMatchObject({ records: [{ value: 'plain' }, { value: 'committed' }], caughtUp: false })
    expectOk(await sendRequest(target(), 'POST', `/v1/transactions/${open}/abort`))
    const lines = (await reading).text.trim().split('\n')
    expect(lines).toEqual(['"plain"', '"committed"', '"behind"'])
  })
})
