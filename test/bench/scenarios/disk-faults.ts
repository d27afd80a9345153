// Measures Naru beside NATS JetStream while the disk of one server of three hangs or is slow. One client writes to one
// replicated partition through a healthy server. Go bypasses the C library, so `strace` delays the syncs of both.

import { once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { FailoverCluster } from '../../support/cluster.ts'
import { findFreePort } from '../../support/free-port.ts'
import { HOST, type System } from '../runner/systems.ts'
import type { ComparisonRun } from '../runner/run.ts'

interface Servers {
  readonly leader: number
  pidOf(id: number): number
  /** Resolves to whether the write was acknowledged in time. */
  write(through: number): Promise<boolean>
}

const WRITE_TIMEOUT_MS = 1_000
const WARM_UP_MS = 3_000
const SYNC_DELAYS_MS = { hung: 600_000, slow: 300 }

async function startNaru(cleanups: AsyncDisposableStack): Promise<Servers> {
  const cluster = await FailoverCluster.start(3)
  cleanups.defer(() => cluster.end())
  await cluster.broker(1).call('PUT', '/v1/topics/t', { partitions: 1 })
  const { brokers } = await cluster.broker(1).call<{ brokers: { id: number; leads: number }[] }>('GET', '/v1/brokers')
  const init = { method: 'POST', body: '{"value":1}', headers: { 'content-type': 'application/json' } }
  return {
    leader: brokers.find(({ leads }) => leads === 1)!.id,
    pidOf: (id) => cluster.broker(id).pid,
    write: (id) =>
      fetch(`${cluster.urlOf(id)}/v1/topics/t/records`, {
        ...init,
        signal: AbortSignal.timeout(WRITE_TIMEOUT_MS),
      }).then(
        ({ ok }) => ok,
        () => false,
      ),
  }
}

async function startNats(cleanups: AsyncDisposableStack, system: System): Promise<Servers> {
  const nodes = [1, 2, 3].map((id) => {
    const { folder, remove } = createScratchFolder('nats')
    cleanups.defer(remove)
    return { id, folder, port: findFreePort(), clusterPort: findFreePort() }
  })
  const pids: number[] = []
  for (const node of nodes)
    pids.push(cleanups.use(Bun.spawn(await system.configure(node, nodes, 'synced'), { stderr: 'ignore' })).pid)
  await Bun.sleep(3_000)
  const clients = await Promise.all(nodes.map(({ port }) => connectToNats(port, cleanups)))
  let leader = 0
  await pollUntilTrue(Date.now() + 30_000, async () => {
    const created = await clients[0]('$JS.API.STREAM.CREATE.t', '{"name":"t","num_replicas":3}')
    return (leader = Number(/"leader":"node-(\d)/.exec(created)?.[1])) > 0
  })
  return {
    leader,
    pidOf: (id) => pids[id - 1],
    write: async (id) => /"seq": ?[1-9]/.test(await clients[id - 1]('t', '1')),
  }
}

/** Returns a function that sends a request, and resolves to the response or to an empty string after a timeout. */
async function connectToNats(port: number, cleanups: AsyncDisposableStack) {
  const socket = connect({ port, host: HOST, noDelay: true })
  cleanups.defer(() => void socket.destroy())
  await once(socket, 'connect')
  socket.write(`CONNECT {"verbose":false}\r\nSUB reply.${port}.* 1\r\n`)
  const pending = new Map<string, (response: string) => void>()
  let previous = ''
  createInterface(socket).on('line', (line) => {
    if (line === 'PING') socket.write('PONG\r\n')
    if (previous.startsWith('MSG ')) pending.get(previous.split(' ')[1])?.(line)
    previous = line
  })
  return (subject: string, body: string) =>
    new Promise<string>((resolve) => {
      const reply = `reply.${port}.${pending.size}`
      pending.set(reply, resolve)
      setTimeout(resolve, WRITE_TIMEOUT_MS, '')
      socket.write(`PUB ${subject} ${reply} ${body.length}\r\n${body}\r\n`)
    })
}

async function measure(write: () => Promise<boolean>, ms: number): Promise<{ medianMs: number; pauseMs: number }> {
  const latencies: number[] = []
  let pauseMs = 0
  let acknowledgedMs = performance.now()
  for (const endMs = acknowledgedMs + ms; performance.now() < endMs; await Bun.sleep(20)) {
    const sentMs = performance.now()
    const isAcknowledged = await write()
    latencies.push(performance.now() - sentMs)
    pauseMs = Math.max(pauseMs, performance.now() - acknowledgedMs)
    if (isAcknowledged) acknowledgedMs = performance.now()
  }
  return { medianMs: Math.round(latencies.sort((a, b) => a - b)[latencies.length >> 1]), pauseMs: Math.round(pauseMs) }
}

export async function compareDiskFaults(run: ComparisonRun): Promise<void> {
  for (const [fault, delayMs] of Object.entries(SYNC_DELAYS_MS)) {
    for (const role of ['leader', 'follower']) {
      for (const system of run.select('nats')) {
        await using cleanups = new AsyncDisposableStack()
        const servers = await (system.protocol === 'naru' ? startNaru(cleanups) : startNats(cleanups, system))
        const victim = role === 'leader' ? servers.leader : (servers.leader % 3) + 1
        const write = (): Promise<boolean> => servers.write((victim % 3) + 1)
        await measure(write, WARM_UP_MS)
        const before = await measure(write, 3_000)
        const injection = ['-e', 'trace=fsync,fdatasync', '-e', `inject=fsync,fdatasync:delay_enter=${delayMs}ms`]
        const strace = Bun.spawn(['strace', '-fqq', '-o', '/dev/null', ...injection, '-p', `${servers.pidOf(victim)}`])
        cleanups.defer(() => strace.kill('SIGKILL'))
        const { pauseMs } = await measure(write, 20_000)
        const after = await measure(write, 3_000)
        if (strace.exitCode !== null) throw new Error('strace ended early')
        run.addFigures('Disk faults', `${system.name}, ${fault} ${role}`, {
          'longest pause, ms': pauseMs,
          'median ms before': before.medianMs,
          'median ms after 20 s': after.medianMs,
        })
      }
    }
  }
}
