// Tests that the commands that need a broker to be down wait until the controller has noticed the failure.

import { expect, test } from 'bun:test'
import { binaryPath } from '../../support/broker-process.ts'

const REJECTION_COUNT = 2

/** Runs a command against a server that rejects the first requests for the reason `why`. */
async function runRejected(command: string, why: string): Promise<{ exitCode: number; requests: number }> {
  let requests = 0
  using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: () =>
      ++requests <= REJECTION_COUNT
        ? Response.json({ code: 'operation-conflict', why }, { status: 409 })
        : Response.json({ left: 0, lostFrom: null }),
  })
  const child = Bun.spawn([binaryPath(), ...command.split(' '), '--server', server.url.href], { stderr: 'ignore' })
  const exitCode = await child.exited
  return { exitCode, requests }
}

test.each([
  ['cluster forget 3 --lost', 'broker-is-live', 'last-replica'],
  ['cluster replace 3', 'broker-is-live', 'last-replica'],
  ['cluster recover t 0 2 --accept-data-loss', 'has-leader', 'fenced-broker'],
])('%s is repeated after the rejection %s, and fails at once after %s', async (command, transient, lasting) => {
  expect(await runRejected(command, transient)).toEqual({ exitCode: 0, requests: REJECTION_COUNT + 1 })
  expect(await runRejected(command, lasting)).toEqual({ exitCode: 1, requests: 1 })
})
