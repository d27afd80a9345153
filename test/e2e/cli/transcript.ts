// Runs every CLI command in sequence on a terminal of a given width and compares the output with a golden file. Set
// NARU_UPDATE=1 to regenerate the file. Tables must match exactly, except those that contain measurements.

import { expect } from 'bun:test'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { startDeterministicProxy } from './deterministic-proxy.ts'

/** A topic name that does not fit in an 80-column table. */
const LONG_TOPIC_NAME = 'returns.of-customers.in-the-north-and-the-west.that-wait-for-a-refund'

/** Read-only commands, which can be run a second time with `-o json`. */
const READ_ONLY_COMMANDS = [
  'naru topic list',
  'naru topic describe orders',
  'naru group list',
  'naru group describe billing',
  'naru group reset billing --topic orders --to earliest --dry-run',
  'naru queue list',
  'naru queue list orders',
  'naru queue describe orders mail',
  'naru schedule list',
  'naru webhook list orders',
  'naru schedule waiting orders',
  'naru transaction list',
  'naru transaction describe 1-2-3',
  'naru cluster status',
  'naru cluster health',
  'naru cluster events',
  'naru cluster changes --group billing',
  'naru cluster moves',
  'naru cluster balance --dry-run',
  'naru cluster upgrade --dry-run',
  'naru key list',
  'naru ticket revoke ann',
  'naru access check read --topic orders',
  'naru archive status',
  'naru archive verify orders',
  'naru top --once',
]

const OTHER_COMMANDS = [
  'naru ready',
  'naru consume orders --limit 2',
  'naru consume orders --search key=3',
  'naru dump "$SEGMENT" --records',
  'naru topic create jobs --config retentionMs=60000',
  'naru topic alter jobs --config retentionMs=null',
  'naru topic grow jobs --partitions 2',
  'naru topic retire jobs --partition 1 --after-ms 3600000',
  'naru produce jobs < lines',
  'naru queue create jobs send --attempts-max 3',
  `naru work jobs --queue other --server "$BROKER" -- sh -c 'cat; echo; kill $PPID'`,
  'naru queue receive jobs send --wait 30s --lease 1h',
  'naru queue records jobs send --state leased',
  'naru queue jobs jobs send --state in-flight | jq -cM "{offset, state, attempts}"',
  'naru queue job jobs send job-1',
  'naru explain orders --record 0:1',
  'naru queue reasons jobs send',
  'naru queue result jobs send job-1',
  'naru queue retry jobs send',
  'naru queue redrive jobs send',
  'naru queue discard jobs send --record 0:0',
  'naru queue pause jobs send',
  // The queue is paused, so it sends no request.
  'naru queue push jobs send "$NARU_SERVER" --header "X-Tenant: shop"',
  'naru queue describe jobs send | sed -n 2,3p',
  'naru queue rotate-secret jobs send',
  'naru queue stop-push jobs send',
  'naru queue resume jobs send',
  'naru queue visibility jobs send 0.0.stale --lease-ms 0',
  'naru queue postpone jobs send 0.0.stale --delay 10m',
  'naru queue attempts jobs send',
  'naru queue test jobs send',
  'naru queue resend jobs send --record 0:0',
  'naru queue cancel jobs send --record 0:0',
  'naru queue order jobs send key',
  'naru queue purge jobs send --yes',
  'naru queue delete jobs send --yes',
  'naru job add sms hello --id one',
  'naru job cancel sms one',
  'naru job get sms one',
  'naru job result sms one',
  'naru job retry sms one',
  'naru queue delete sms --topics --yes',
  'naru schedule put report --cron "0 9 1 1 *" --time-zone Asia/Seoul --topic jobs --value 1',
  'naru schedule pause report',
  'naru schedule resume report',
  'naru schedule run report',
  'naru schedule delete report',
  'naru schedule count-waiting orders',
  'naru schedule cancel-waiting jobs --yes',
  'naru webhook put jobs shop --verify stripe --secret-file lines --tag-pointer /type',
  'naru webhook list jobs',
  'naru webhook rejections jobs shop',
  'naru webhook rotate jobs shop --overlap 1h',
  'naru webhook delete jobs shop',
  'naru export orders | tee naru.yaml',
  'naru apply naru.yaml --dry-run',
  'naru transaction abort 1-2-3',
  'naru group delete billing --yes',
  'naru key new | wc -l',
  'naru key create reader --actions read --topics orders > reader.key',
  'naru key rotate shop-key-id | wc -l',
  'naru key revoke shop-key-id',
  'naru cluster add-voter 1',
  'naru cluster leader orders 0 1',
  'naru cluster reassign orders 0 1',
  'naru cluster drain 3 --replicas',
  'naru cluster remove-voter 3',
  'naru cluster forget 3',
  'naru cluster replace 9',
  'naru cluster recover-quorum --data lost',
  'naru cluster recover orders 0 2 --accept-data-loss',
  'naru restore',
  'naru backup create saved --server "$BROKER"',
  'naru backup verify saved',
  'naru backup list saved | wc -l',
  'naru backup read saved missing',
  'naru backup restore saved --server "$BROKER"',
  'naru rejoin --as-new --data lost',
  'naru topic verify orders --partition 0',
  'naru topic trim orders --partition 0 --before 1 --yes',
  'naru topic erase orders --key nobody --dry-run | head -1',
  'naru topic erase orders --key nobody < /dev/null',
  'naru topic erasures orders',
  'naru topic resize jobs --partitions 2 | sed -n "3p;6,7p"',
  'naru topic delete jobs < /dev/null',
  'naru topic describe none',
  'naru transaction describe copier',
  'naru consume orders --from 12',
  'naru topic create state --partitions 1 --config keyIndex=on 2>&1 | grep -c keyIndex',
  'naru value put state a 1 | wc -l',
  'naru value get state a | jq -cM',
  'naru value list state | wc -l',
  'naru value delete state a',
  'naru profile add shop --server https://one.naru.shop.example,https://two.naru.shop.example --key-file /etc/naru/keys/of-the-shop.key',
  'naru profile use shop',
  'naru profile list',
  'naru profile remove shop',
  'naru completion bash | tail -1',
  'naru serve --port many',
  'naru demo --port 70000',
  'naru doctor --config lines',
  'naru bench produce --records 2 --duration 1m',
  'naru bench e2e --records 2 --duration 1m',
  'naru bench queue --records 2 --duration 1m --clients 1',
  'naru bench consume --topic orders --duration 200ms --clients 1',
]

/** This command takes ten seconds, so it runs concurrently with the others. */
const BUNDLE_COMMAND = 'naru debug bundle -o bundle.tar.gz'

export const TRANSCRIPT_COMMANDS: readonly string[] = [...READ_ONLY_COMMANDS, ...OTHER_COMMANDS, BUNDLE_COMMAND]

/**
 * Runs all commands and compares their output with the golden file for `columns`. If `withJson` is true, the transcript
 * also lists the field names of the JSON output.
 */
export async function expectTranscript(columns: number, withJson: boolean): Promise<void> {
  const { folder, remove } = createScratchFolder('tables')
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
  try {
    const { aliases, segment } = await createFixtures(broker)
    using steady = startDeterministicProxy(broker.url, aliases)
    for (const made of ['bin', 'lost']) mkdirSync(join(folder, made))
    symlinkSync(binaryPath(), join(folder, 'bin/naru'))
    await Bun.write(join(folder, 'lines'), 'one\n')
    const env = {
      PATH: `${folder}/bin:${process.env['PATH']}`,
      HOME: folder,
      SHELL: '/bin/sh',
      TERM: 'xterm',
      NARU_SERVER: steady.url.href,
      BROKER: broker.url,
      SEGMENT: segment,
    }
    const typed = async (line: string): Promise<{ text: string; code: number }> => {
      const command = ['script', '-qefc', `stty cols ${columns}; ${line}`, '/dev/null']
      const child = Bun.spawn(command, { cwd: folder, env, stdin: 'pipe', stdout: 'pipe', stderr: 'inherit' })
      const [text, code] = await Promise.all([child.stdout.text(), child.exited])
      return { text: text.replaceAll('\r\n', '\n'), code }
    }
    const told = async (line: string): Promise<string> => {
      const { text, code } = await typed(line)
      const json =
        withJson && READ_ONLY_COMMANDS.includes(line)
          ? formatJsonFieldNames((await typed(`${line} -o json 2>/dev/null`)).text)
          : ''
      return `$ ${line}\n${normalizeOutput(line, text)}${code === 0 ? '' : `exit ${code}\n`}${json}`
    }
    const bundled = told(BUNDLE_COMMAND)
    const texts: string[] = []
    for (const line of [...READ_ONLY_COMMANDS, ...OTHER_COMMANDS]) texts.push(await told(line))
    const transcript = [...texts, await bundled].join('\n')
    const expected = join(import.meta.dir, `tables-${columns}.txt`)
    if (process.env['NARU_UPDATE'] === '1') await Bun.write(expected, transcript)
    expect(transcript).toBe(await Bun.file(expected).text())
  } finally {
    await broker.kill()
    remove()
  }
}

/** Creates enough resources for every table to have at least one row. */
async function createFixtures(broker: BrokerProcess): Promise<{ aliases: Record<string, string>; segment: string }> {
  const orders = '/v1/topics/orders'
  const records = [1, 2, 3, 4, 5].map((value) => ({ key: `${value}`, value }))
  const made = { partitions: 2, config: { retentionMs: 86_400_000 } }
  const { topicId } = await broker.call<{ topicId: string }>('PUT', orders, made)
  await broker.call('PUT', `/v1/topics/${LONG_TOPIC_NAME}`, {})
  await broker.call('POST', `${orders}/partitions/0/records`, { records })
  await broker.call('PUT', '/v1/groups/billing/offsets', {
    offsets: [{ topic: 'orders', partition: 0, nextOffset: 2 }],
  })
  await broker.call('PUT', `${orders}/queues/mail`, { attemptsMax: 3 })
  const receiving = { method: 'POST', headers: { 'naru-receiver': 'mailer' } }
  await fetch(`${broker.url}${orders}/queues/mail/receive?limit=1&lease=1h`, receiving)
  await broker.call('POST', `${orders}/records?delay=1h&scheduleId=reminder`, { key: 'ann', value: 1 })
  await broker.call('PUT', '/v1/schedules/yearly', { cron: '0 0 1 1 *', topic: LONG_TOPIC_NAME, record: { value: 1 } })
  const begun = { name: 'copier', timeoutMs: 900_000 }
  const { transaction } = await broker.call<{ transaction: string }>('POST', '/v1/transactions', begun)
  await broker.call('POST', `/v1/topics/${LONG_TOPIC_NAME}/records?transaction=${transaction}`, { value: 1 })
  const { transactions } = await broker.call<{ transactions: { transaction: string }[] }>('GET', '/v1/transactions')
  const grants = [{ actions: ['read', 'write'], topics: ['orders', LONG_TOPIC_NAME] }]
  const { id } = await broker.call<{ id: string }>('POST', '/v1/keys', { name: 'shop', grants })
  return {
    aliases: { '1-2-3': transactions[0].transaction, 'shop-key-id': id },
    segment: `data/topics/${topicId}/0/${'0'.repeat(20)}.log`,
  }
}

function formatJsonFieldNames(json: string): string {
  const told = JSON.parse(json) as object | object[]
  return `-o json: ${Array.isArray(told) ? `[${Object.keys(told[0] ?? {}).join(' ')}]` : Object.keys(told).join(' ')}\n`
}

/** Matches progress lines that were drawn and then erased. */
const ERASED_PROGRESS_PATTERN = new RegExp(`[^\\n]*\\r${'\u001B'}\\[J`, 'g')
/** Matches the lines of `naru doctor` output that do not depend on the host. */
const HOST_INDEPENDENT_PATTERN = /^Host checks|CHECK|settings|^Cluster health|^degraded/

/**
 * Replaces output that varies between runs. Timestamps keep their length; measurements lose their values and column
 * padding.
 */
function normalizeOutput(line: string, printed: string): string {
  const text = printed
    .replaceAll(ERASED_PROGRESS_PATTERN, '')
    .replaceAll(/http:\/\/127[\d.:]+/g, 'ADDRESS')
    .replaceAll(/(?:whsec|naruhook)_\S+/g, 'SECRET')
    .replaceAll(/(?<=oldest job in flight: ).*/g, 'AGE')
    .replaceAll(/request [\w-]+\)/g, 'request ID)')
    .replaceAll(/"receipt":"[^"]+"/g, '"receipt":"RECEIPT"')
    .replaceAll(/\b[a-z0-9]{20}\b/g, 'ID')
    .replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => time.replaceAll(/\d/g, '0'))
    .replaceAll(/\b\d{13}\b/g, 'TIME')
  if (line.startsWith('naru dump')) return text.replace(/epoch \d+/, 'epoch N')
  if (line.startsWith('naru backup')) return text.replaceAll(/[\d.]+ (?:KiB|B|records)/g, 'AMOUNT')
  if (line === BUNDLE_COMMAND) return text.replace(/[\d.]+ KiB/, 'SIZE')
  const lines = text
    .replaceAll(/^ +/gm, '')
    .replaceAll(/ {2,}/g, '  ')
    .split(/(?<=\n)/)
  if (line.startsWith('naru doctor')) return lines.filter((one) => HOST_INDEPENDENT_PATTERN.test(one)).join('')
  if (!line.startsWith('naru bench')) return text
  const measured = lines.filter((one) => !one.startsWith('The benchmark client was CPU-bound')).join('')
  return measured.replaceAll(/(?<![\w.])[\d.]+(?! lost| duplicated)/g, 'N').replaceAll(/[KMG]iB/g, 'B')
}
