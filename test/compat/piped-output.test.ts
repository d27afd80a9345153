// A script that was written for the latest release keeps working: each command exits with the same code, and its piped
// output keeps its lines and the positions of its columns.

import { $ } from 'bun'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

/** The commands in the order in which they run, each with its exit code. */
const SCRIPT: readonly (readonly [command: string, code: number])[] = [
  ['ready', 0],
  ['cluster health', 0],
  ['topic create orders --partitions 1', 0],
  ['topic create state --partitions 1 --config keyIndex=on', 0],
  ['produce orders', 0],
  ['topic list', 0],
  ['topic describe orders', 0],
  ['topic verify orders --partition 0', 0],
  ['consume orders --group billing --limit 2', 0],
  ['group list', 0],
  ['group describe billing', 0],
  ['group reset billing --topic orders --to earliest --dry-run', 0],
  ['queue create orders mail', 0],
  ['queue list', 0],
  ['queue list orders', 0],
  ['queue describe orders mail', 0],
  ['queue reasons orders mail', 0],
  ['queue attempts orders mail', 0],
  ['queue redrive orders mail', 0],
  ['queue pause orders mail', 0],
  ['queue purge orders mail --yes', 0],
  ['schedule put report --cron @yearly --topic orders --value 1', 0],
  ['schedule list', 0],
  ['schedule waiting orders', 0],
  ['webhook put orders shop', 0],
  ['webhook list orders', 0],
  ['transaction list', 0],
  ['key create reader --actions read --topics orders', 0],
  ['key list', 0],
  ['value put state a 1', 0],
  ['value get state a', 0],
  ['value list state', 0],
  ['cluster status', 0],
  ['cluster moves', 0],
  ['cluster balance --dry-run', 0],
  ['topic grow orders --partitions 2', 0],
  ['topic retire orders --partition 1 --after-ms 3600000', 0],
  ['value get state missing', 1],
  ['topic describe missing', 1],
  ['queue describe orders missing', 1],
  ['topic list --unknown', 2],
]

/** Times, sizes, ids, ETags, addresses and versions, which differ between two runs. */
const VARYING_TEXT =
  /\d{4}-\d\d-\d\d[T ][\d:.]+Z?|[\w-]{20,}|\d+\.\d+\.\d+[\d.:]*|level \d+|"\d+-\d+-\w+"|\b\d{13}\b|\b[\d.]+ ?(ms|s|([KMG]i?)?B)\b/g

/** The lines of the release that show a default which has changed on purpose. Empty the list after a release. */
const CHANGED_DEFAULTS: readonly (readonly [released: RegExp, current: string])[] = [
  [/^tickets +any +default$/m, 'tickets filtered default'],
  [/^keep +recent +default$/m, 'keep queues default'],
  [/^cleanup +delete +default$(?=[^]*^keyIndex +on)/m, 'cleanup keys default'],
  [/(?<=^(orders|state) +1 +)3(?= .* ok$)/gm, '1'],
]

const withChangedDefaults = (out: string): string =>
  CHANGED_DEFAULTS.reduce((text, [released, current]) => text.replace(released, current), out)

/** The count of partitions includes this internal topic, which a release may create only at the first failed job. */
async function createAttemptHistory(broker: BrokerProcess): Promise<void> {
  const queue = '/v1/topics/failing/queues/q'
  await broker.call('PUT', queue, {})
  await broker.call('POST', '/v1/topics/failing/records', { value: 1 })
  const { records } = await broker.call('POST', `${queue}/receive?wait=30s`)
  await broker.call('POST', `${queue}/nack`, { receipts: [records[0].receipt] })
  await pollUntilTrue(
    Date.now() + 60_000,
    async () => (await broker.call('GET', `${queue}/attempts`)).attempts.length > 0,
  )
  await broker.call('DELETE', '/v1/topics/failing')
}

async function runScript(binary: string, data: string) {
  const broker = await BrokerProcess.start({ data, binary })
  try {
    const results = []
    for (const [command] of SCRIPT) {
      // The broker caches the lag of groups for a moment.
      const hasLag = async () => /^billing +empty +0 +1 /m.test((await broker.cli('group', 'list')).out)
      if (command === 'group list') await pollUntilTrue(Date.now() + 60_000, hasLag)
      if (command === 'cluster status') await createAttemptHistory(broker)
      const input = Buffer.from('a\nb\nc\n')
      const ran = await $`${binary} ${command.split(' ')} --server ${broker.url} < ${input}`.nothrow().quiet()
      results.push({ code: ran.exitCode, out: ran.text() })
    }
    const { keys } = await broker.call<{ keys: { id: string }[] }>('GET', '/v1/keys')
    return results.map(({ code, out }) => ({
      code,
      out: out.replaceAll(VARYING_TEXT, '#').replaceAll(keys[0].id, '#'),
    }))
  } finally {
    await broker.kill()
  }
}

/** Returns the first released line that the current output lacks. Added lines and trailing columns are allowed. */
function findMissingLine(released: string, current: string): string | undefined {
  const toLines = (text: string) => text.split('\n').map((line) => `${line.trim().replaceAll(/\s+/g, ' ')} `)
  const lines = toLines(current)
  let next = 0
  return toLines(released).find((line) => {
    next = lines.findIndex((other, i) => i >= next && other.startsWith(line)) + 1
    return next === 0
  })
}

testRequiring('git history')(
  `commands keep the exit codes and piped output of release ${LATEST_RELEASE.version}`,
  async () => {
    const { folder, remove } = createScratchFolder('piped')
    const binaries = [await releasedBinary(LATEST_RELEASE.commit), binaryPath()]
    const runs = binaries.map((binary, i) => runScript(binary, join(folder, String(i))))
    const [released, current] = await Promise.all(runs).finally(remove)
    for (const results of [released, current])
      expect(results.map(({ code }, i) => [SCRIPT[i][0], code])).toEqual(SCRIPT)
    const breaks = SCRIPT.map(([command], i) => ({
      command,
      missing: findMissingLine(withChangedDefaults(released[i].out), current[i].out),
      now: current[i].out,
    }))
    expect(breaks.filter(({ missing }) => missing !== undefined)).toEqual([])
  },
)

test.each([
  ['a last column', false, 'A  B  C\n1  2  3\n'],
  ['a further line', false, 'A  B\n1  2\nnote\n'],
  ['an inserted column', true, 'A  C  B\n1  3  2\n'],
  ['a renamed column', true, 'A  BB\n1  2\n'],
  ['another value', true, 'A  B\n1  20\n'],
  ['reordered lines', true, '1  2\nA  B\n'],
])('%s breaks a script: %p', (_, isBreak, current) => {
  expect(findMissingLine('A  B\n1  2\n', current) !== undefined).toBe(isBreak)
})
