// Tests interactive CLI behaviour on a terminal: screen rendering, confirmation prompts and shell completion.

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'

const ENTER_ALTERNATE_SCREEN = '\u001B[?1049h'
const LEAVE_ALTERNATE_SCREEN = '\u001B[?1049l'

const { folder, remove } = createScratchFolder('terminal')
let broker: BrokerProcess

beforeAll(async () => {
  broker = await BrokerProcess.start({ data: join(folder, 'data'), readyMs: 60_000 })
  await broker.call('PUT', '/v1/topics/shipments', {})
  await broker.call('POST', '/v1/topics/old/records', { records: [{ value: 1 }, { value: 2 }] })
})
afterAll(async () => {
  await broker.kill()
  remove()
})

/** Runs a command in a pseudo-terminal created by `script`. */
class Terminal {
  readonly #child: Bun.Subprocess<'pipe', 'pipe', 'ignore'>
  #shown = ''

  constructor(line: string) {
    const env = { ...process.env, naru: binaryPath(), NARU_SERVER: broker.url, TERM: 'xterm', HOME: folder }
    const command = ['script', '-qefc', line, '/dev/null']
    this.#child = Bun.spawn(command, { env, stdin: 'pipe', stdout: 'pipe', stderr: 'ignore' })
    void this.#read()
  }

  async #read(): Promise<void> {
    const text = new TextDecoder()
    for await (const bytes of this.#child.stdout) this.#shown += text.decode(bytes, { stream: true })
  }

  /** Waits until the output matches `expected`. Returns all output so far, including escape sequences. */
  async shows(expected: RegExp): Promise<string> {
    await pollUntilTrue(Date.now() + 120_000, async () => expected.test(this.#shown), 20).catch(() => {})
    expect(this.#shown).toMatch(expected)
    return this.#shown
  }

  /** Types `keys` and waits until a complete frame of `naru top` matches `expected`. Returns the text of that frame. */
  async draws(keys: string, expected: RegExp): Promise<string> {
    const from = this.#shown.length
    this.type(keys)
    const latest = (): string => {
      const drawings = this.#shown.slice(from).split('\u001B[H').slice(1)
      return Bun.stripANSI(drawings.findLast((one) => one.includes('\u001B[J')) ?? '').replaceAll('\r', '')
    }
    await pollUntilTrue(Date.now() + 60_000, async () => expected.test(latest()), 20).catch(() => {})
    expect(latest()).toMatch(expected)
    return latest()
  }

  type(keys: string): void {
    void this.#child.stdin.write(keys)
    void this.#child.stdin.flush()
  }

  async ends(): Promise<number> {
    return this.#child.exited
  }
}

test('top uses the alternate screen, changes its sort column on a key press and restores the terminal on exit', async () => {
  const top = new Terminal('"$naru" top')
  expect(await top.shows(/TOPIC +IN\/S ▾[^]*shipments/)).toContain(ENTER_ALTERNATE_SCREEN)
  top.type('s')
  await top.shows(/OUT\/S ▾/)
  top.type('q')
  expect(await top.ends()).toBe(0)
  expect(await top.shows(/OUT/)).toContain(LEAVE_ALTERNATE_SCREEN)
})

test('topic delete on a terminal proceeds only if the user types the topic name', async () => {
  const topics = async (): Promise<string[]> =>
    (await broker.call<{ topics: { topic: string }[] }>('GET', '/v1/topics')).topics.map(({ topic }) => topic)
  for (const [answer, left] of [
    ['yes\n', ['old', 'shipments']],
    ['old\n', ['shipments']],
  ] as const) {
    const asked = new Terminal('"$naru" topic delete old')
    await asked.shows(/its 2 records \(\d+ B\)\? Type "old" to confirm:/)
    asked.type(answer)
    expect(await asked.ends()).toBe(left.length - 1)
    expect(await topics()).toEqual([...left])
  }
})

test('group reset on a terminal shows a dry run and commits the offsets only after confirmation', async () => {
  await broker.call('POST', '/v1/topics/shipments/records', { value: 1 })
  const offsets = [{ topic: 'shipments', partition: 0, nextOffset: 1 }]
  await broker.call('PUT', '/v1/groups/billing/offsets', { offsets })
  const asked = new Terminal('"$naru" group reset billing --to earliest')
  await asked.shows(/NEW OFFSET \(DRY RUN\)\s+shipments +0 +1 +0\s+Commit these offsets\?/)
  expect(await broker.call('GET', '/v1/groups/billing')).toMatchObject({ partitions: [{ nextOffset: 1 }] })
  asked.type('billing\n')
  expect(await asked.ends()).toBe(0)
  expect(await broker.call('GET', '/v1/groups/billing')).toMatchObject({ partitions: [{ nextOffset: 0 }] })
})

test('a wide table is truncated at 80 columns and printed in full at 200 columns or with -o wide', async () => {
  const group = 'long-'.repeat(20)
  await broker.call('PUT', `/v1/groups/${group}/offsets`, {
    offsets: [{ topic: 'shipments', partition: 0, nextOffset: 1 }],
  })
  const listed = async (columns: number, more = ''): Promise<string[]> => {
    const terminal = new Terminal(`stty cols ${columns}; "$naru" group list --prefix long ${more}`)
    const lines = (await terminal.shows(/empty.*\r\n/)).trimEnd().split('\r\n')
    await terminal.ends()
    return lines
  }
  const narrow = await listed(80)
  expect([narrow[0].length, narrow[1]]).toEqual([80, expect.stringMatching(/^[a-z-]{48}…  empty /)])
  expect((await listed(200))[1]).toStartWith(`${group}  empty`)
  expect((await listed(80, '-o wide'))[1]).toStartWith(`${group}  empty`)
})

test('top switches to a single list, filters it by name and opens the selected row', async () => {
  await broker.call('PUT', '/v1/topics/queries-a', { partitions: 2 })
  await broker.call('PUT', '/v1/topics/queries-b', { partitions: 3 })
  await broker.call('PUT', '/v1/groups/audit/offsets', {
    offsets: [{ topic: 'queries-a', partition: 1, nextOffset: 0 }],
  })
  const top = new Terminal('"$naru" top')
  await top.draws('', /BROKER[^]*TOPIC[^]*GROUP/)
  expect(await top.draws('t', /^.*\n\n +TOPIC [^]*shipments/)).not.toContain('GROUP')
  // Typing "q" in the filter must not quit the program.
  const listed = await top.draws('/querx\u007F\r', /HEALTH\n> queries-. .*\n +queries-. .*\n\/quer +t topics/)
  const second = /\n +(queries-.) /.exec(listed)![1]
  await top.draws('\u001B[B', new RegExp(`\\n> ${second} `))
  await top.draws('\r', new RegExp(`^topic ${second}\\n\\nPARTITION +STATE.*\\n +0 +active`))
  await top.draws('\u001B', /\n> queries-/)
  await top.draws('\u001B', /shipments/)
  await top.draws('g/aud\r', /^.*\n\n +GROUP .*\n> audit .*\n\/aud /)
  await top.draws('\r', /^group audit\n\nTOPIC +PARTITION +COMMITTED[^]*queries-a +1 +0 /)
  await top.draws('b/\u001B', /^.*\n\n +BROKER .*\n> +1 +live .*\nt topics/)
  await top.draws('\r', /^broker 1\n\nstate +live\n[^]*\ndisk +\w+, /)
  top.type('q')
  expect(await top.ends()).toBe(0)
}, 300_000)

test('top keeps running and recovers if the broker is temporarily unavailable', async () => {
  let isAway = false
  using proxy = Bun.serve({
    port: 0,
    fetch: ({ url }) =>
      isAway
        ? Response.json({ detail: 'It is starting' }, { status: 503 })
        : fetch(url.replace(/^.+?\/v1/, `${broker.url}/v1`), { proxy: '' }),
  })
  const top = new Terminal(`"$naru" top --server ${proxy.url.href}`)
  await top.shows(/shipments/)
  isAway = true
  top.type('s')
  await top.shows(/It is starting/)
  isAway = false
  top.type('s')
  await top.shows(/It is starting[^]*shipments/)
  top.type('q')
  expect(await top.ends()).toBe(0)
})

test('cluster moves --wait shows a progress bar per partition, the remaining bytes, the rate and the time left', async () => {
  const MIB = 1 << 20
  const left = [30 * MIB, 20 * MIB]
  let isStuck = false
  using moving = Bun.serve({
    port: 0,
    fetch: () => {
      const bytesToGo = isStuck ? MIB : left.shift()
      const move = { topic: 'orders', partition: 3, bytes: 40 * MIB, bytesToGo }
      return Response.json({ reassignments: bytesToGo === undefined ? [] : [move] })
    },
  })
  const waiting = new Terminal(`"$naru" cluster moves --wait 2m --server ${moving.url.href}`)
  const shown = await waiting.shows(/no reassignments in progress/)
  expect(shown).toContain('orders/3   [#####...............]  25 %     30 MiB\r\n1 moving, 30 MiB left\r')
  expect(shown).toMatch(/\[#{10}\.{10}\] {2}50 % {5}20 MiB\r\n1 moving, 20 MiB left, [\d.]+ .iB\/s, \d+[sm] to go/)
  expect(await waiting.ends()).toBe(0)
  isStuck = true
  const quiet = new Terminal(`"$naru" cluster moves --wait 1ms -q --server ${moving.url.href}`)
  expect(await quiet.shows(/\n/)).toBe(
    'naru: timed out waiting for the reassignment, which continues in the background. Run naru cluster moves to ' +
      'see its progress.\r\n',
  )
  expect(await quiet.ends()).toBe(5)
})

test('produce shows the estimated time left if stdin is a file', async () => {
  const producing = new Terminal('seq 9 > "$HOME/nine"; "$naru" produce nine < "$HOME/nine"')
  await producing.shows(/B\/s, 0s to go[^]*9 records stored/)
  expect(await producing.ends()).toBe(0)
})

test.each([
  ['"$naru" serve', true],
  ['"$naru" serve --no-color', false],
  ['NO_COLOR=1 "$naru" serve', false],
  ['TERM=dumb "$naru" serve', false],
])(
  'the command %s prints a coloured log on a terminal only if colour is enabled (expected colour: %p)',
  async (line, isColoured) => {
    // The broker exits right after it starts logging, because the port is in use.
    const serving = new Terminal(`unset NO_COLOR; ${line} --data "$HOME/coloured" --port ${broker.port}`)
    expect((await serving.shows(/starting[^]*in use/)).includes('\u001B[36m')).toBe(isColoured)
    await serving.ends()
  },
)

const SHELLS = {
  bash: 'bash --norc --noprofile -i',
  zsh: 'zsh -f -i',
  fish: 'fish --no-config --interactive',
} as const

/** Per-shell commands that define `naru` and load its completion script. */
const COMPLETION_SETUP = {
  bash: 'naru() { "$naru" "$@"; }; eval "$(naru completion bash)"',
  zsh: 'naru() { "$naru" "$@"; }; autoload -U compinit; compinit -u; eval "$(naru completion zsh)"',
  fish: 'function naru; $naru $argv; end; naru completion fish | source',
} as const

for (const shell of ['bash', 'zsh', 'fish'] as const)
  testRequiring(shell)(
    `${shell} completes commands and topic names, and prints no error if the broker is down or hangs`,
    async () => {
      const terminal = new Terminal(SHELLS[shell])
      terminal.type(`${COMPLETION_SETUP[shell]}; echo rea""dy\n`)
      await terminal.shows(/ready/)
      terminal.type('naru topic des\tship\t\n')
      // This output appears only if the line was completed to `naru topic describe shipments`.
      await terminal.shows(/retentionMs|PARTITION/)
      using hanging = Bun.serve({ port: 0, fetch: () => new Promise<Response>(() => {}) })
      for (const [state, server] of Object.entries({ down: 'http://127.0.0.1:1', hangs: hanging.url.href })) {
        terminal.type(
          `export NARU_SERVER=${server}\nnaru topic describe ship\t --help >/dev/null; echo ${state}""-over\n`,
        )
        expect(await terminal.shows(new RegExp(`${state}-over`))).not.toContain('naru: ')
      }
      terminal.type('exit\n')
      await terminal.ends()
    },
  )
