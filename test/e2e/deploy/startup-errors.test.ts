// Tests the usual mistakes of a service or container setup. Each must end the broker with one line that names the cause,
// and with exit code 78, after which systemd does not restart it, unless the cause can pass.

import { $ } from 'bun'
import { afterEach, beforeEach, expect, test } from 'bun:test'
import { chmodSync, chownSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'

const SERVICE_UID = 65532
const testAsServiceUser = testRequiring('root', 'setpriv')

let scratch: ReturnType<typeof createScratchFolder>
let data: string

beforeEach(() => {
  scratch = createScratchFolder('startup-errors')
  chmodSync(scratch.folder, 0o755)
  data = join(scratch.folder, 'data')
})

afterEach(() => scratch.remove())

/** Runs a broker that must fail with exit code 78, and returns the lines that it printed, except `starting`. */
async function readFailure(command: readonly string[], ...flags: string[]): Promise<string[]> {
  const child = Bun.spawn([...command, 'serve', '--data', data, '--port', '0', ...flags], {
    cwd: scratch.folder,
    stdout: 'pipe',
    stderr: 'pipe',
    timeout: 30_000,
  })
  const output = (await Promise.all([child.stdout.text(), child.stderr.text()])).join('')
  expect(await child.exited, output).toBe(78)
  return output
    .trimEnd()
    .split('\n')
    .filter((line) => !line.includes('"event":"starting"'))
}

function readFailureAsServiceUser(): Promise<string[]> {
  // The service user may be unable to reach the executable's directory, so the shell opens the file first.
  const user = `--reuid ${SERVICE_UID} --regid ${SERVICE_UID} --clear-groups`
  return readFailure(['sh', '-c', `exec 9<"$0"; exec setpriv ${user} /proc/self/fd/9 "$@"`, binaryPath()])
}

async function runBrokerAsRoot(): Promise<void> {
  const broker = await BrokerProcess.start({ data })
  await broker.call('POST', '/v1/topics/t/records', { records: [{ value: 1 }] })
  expect(await broker.stop()).toBe(0)
}

testAsServiceUser('a data directory without write permission is reported with its mode', async () => {
  mkdirSync(data, { mode: 0o500 })
  chownSync(data, SERVICE_UID, SERVICE_UID)
  expect(await readFailureAsServiceUser()).toEqual([
    expect.stringMatching(/^naru: cannot write to the data directory .* with mode 0500, but/),
  ])
})

testAsServiceUser('a data directory of another user is reported with both user ids', async () => {
  mkdirSync(data, { mode: 0o700 })
  expect(await readFailureAsServiceUser()).toEqual([
    expect.stringMatching(/^naru: cannot write to the data directory .* owned by uid 0,.* runs as uid 65532/),
  ])
})

testAsServiceUser(
  'a file of another user in the data directory is reported by name, and nothing is moved',
  async () => {
    await runBrokerAsRoot()
    const listFiles = (): string[] => readdirSync(data, { recursive: true, encoding: 'utf8' }).toSorted()
    const files = listFiles()
    const segment = files.find((file) => file.startsWith('topics/') && file.endsWith('.log'))!
    for (const name of ['lock', 'identity', 'topics', segment]) {
      await $`chown -R ${SERVICE_UID}:${SERVICE_UID} ${data} && chown 0:0 ${join(data, name)}`
      expect(await readFailureAsServiceUser()).toEqual([
        expect.stringContaining(
          `naru: cannot write to the data directory ${data}: ${join(data, name)} is owned by uid 0`,
        ),
      ])
    }
    expect(listFiles()).toEqual(files)
  },
)

test.each(['--cluster-secret-file', '--admin-key-file'])('a missing %s is reported by name', async (flag) => {
  const missing = join(scratch.folder, 'missing')
  const lines = await readFailure([binaryPath()], flag, missing)
  expect(lines).toEqual([expect.stringContaining(`naru: ${flag}: `)])
  expect(lines[0]).toContain(missing)
})

test('a listen address that the host does not have yet gives exit code 1, so that the start is retried', async () => {
  const command = $`${binaryPath()} serve --data ${data} --port 0 --host 192.0.2.1 --access open`
  const { exitCode, stderr } = await command.nothrow().quiet()
  expect([exitCode, stderr.toString()]).toEqual([1, expect.stringContaining('cannot listen on 192.0.2.1')])
})
