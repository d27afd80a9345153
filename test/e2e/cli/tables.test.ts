// What commands print about a cluster, as it is read by people and as scripts get it: compared with the file `tables.txt`. What differs from
// run to run (ids, times, sizes, addresses) is replaced first. NARU_UPDATE=1 writes the file anew.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, scratchFolder } from '../broker-process.ts'

const EXPECTED = join(import.meta.dir, 'tables.txt')
const { folder, remove } = scratchFolder('tables')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
  const records = [1, 2, 3, 4, 5].map((value) => ({ key: `${value}`, value }))
  await broker.call('PUT', '/v1/topics/orders', { partitions: 2, config: { retentionMs: 86_400_000 } })
  await broker.call('POST', '/v1/topics/orders/partitions/0/records', { records })
  await broker.call('PUT', '/v1/groups/billing/offsets', {
    offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }],
  })
  await broker.call('PUT', '/v1/topics/orders/queues/mail', { attemptsMax: 3 })
  await broker.call('POST', '/v1/topics/orders/queues/mail/receive?limit=1&lease=1h')
}, 180_000)
afterAll(async () => {
  await broker.kill()
  remove()
})

const COMMANDS = [
  'topic list',
  'topic describe orders',
  'group list',
  'group describe billing',
  'group reset billing --topic orders --to earliest --dry-run',
  'queue list orders',
  'queue describe orders mail',
  'schedule list',
  'transaction list',
  'cluster status',
  'cluster health',
  'cluster moves',
  'key list',
  'archive status',
  'access check read --topic orders',
  'schedule waiting orders',
  'cluster balance --dry-run',
  'cluster upgrade --dry-run',
  'topic trim orders --partition 1 --before 0 --yes',
  'topic delete orders',
  'topic describe none',
  'transaction describe copier',
  'consume orders --from 12',
] as const

/** Columns are as wide as what is in them, which differs. */
function steady(text: string): string {
  return text
    .replaceAll(/https?:\/\/[\w.:]+/g, 'ADDRESS')
    .replaceAll(/request [\w-]+\)/g, 'request ID)')
    .replaceAll(/\b[a-z0-9]{20}\b/g, 'ID')
    .replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, 'TIME')
    .replaceAll(/\b[\d.]+ (?:B|KiB|MiB|GiB)\b/g, 'SIZE')
    .replaceAll(/\b\d+ ?[smhd]\b/g, 'AGE')
    .replaceAll(/ {2,}/g, '  ')
    .replaceAll(/^ +| +$/gm, '')
}

async function run(words: readonly string[]): Promise<{ text: string; code: number }> {
  const env = { ...process.env, NARU_SERVER: broker.url }
  const child = Bun.spawn([binaryPath(), ...words], { env, stdin: 'ignore', stdout: 'pipe', stderr: 'pipe' })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  return { text: out + err, code }
}

/** The table, and the members of the JSON that scripts get. */
async function printed(command: string): Promise<string> {
  const words = command.split(' ')
  const { text, code } = await run(words)
  if (code !== 0) return steady(`$ naru ${command}\n${text}exit ${code}\n`)
  const told = JSON.parse((await run([...words, '-o', 'json'])).text) as object | object[]
  const members = Array.isArray(told) ? `[${Object.keys(told[0] ?? {}).join(' ')}]` : Object.keys(told).join(' ')
  return steady(`$ naru ${command}\n${text}-o json: ${members}\n`)
}

test('tables, and how commands end', async () => {
  const texts: string[] = []
  for (const command of COMMANDS) texts.push(await printed(command))
  if (process.env['NARU_UPDATE'] === '1') await Bun.write(EXPECTED, texts.join('\n'))
  expect(texts.join('\n')).toBe(await Bun.file(EXPECTED).text())
}, 300_000)
