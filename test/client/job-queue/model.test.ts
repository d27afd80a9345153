// Both clients and plain HTTP give only the answers that the model of a job queue allows, with an admin's and a
// requester's key. A proxy loses responses and repeats requests, and brokers are killed.

import { expect, test } from 'bun:test'
import { JobFailedError, JobQueue, JobTimeoutError, type NaruError } from '../../../src/client/index.ts'
import { SimRandom } from '../../sim/random.ts'
import { createScratchFolder, runCli } from '../../support/broker-process.ts'
import { type Caller, describeJob, httpCaller, runAgainstModel, type Send } from '../../support/job-model/run.ts'
import { LossyProxy } from '../../support/lossy-proxy.ts'
import { PYTHON } from '../../support/python.ts'
import { repetitionCount, repetitions } from '../../support/repetitions.ts'
import { SecuredBrokers } from '../contract/harness.ts'

function typeScriptCaller(queue: JobQueue<string, string>, isAdmin: boolean): Caller {
  const explain = (error: NaruError): string => {
    if (error instanceof JobFailedError) return `failed ${error.reason}`
    return error instanceof JobTimeoutError ? 'pending' : error.code === 'key-conflict' ? 'conflict' : error.code
  }
  const manager: Caller['manager'] = {
    cancel: (id) =>
      queue.cancel(id).then((job) => (job === null ? 'none' : job.state + (job.wasRunning ? ' running' : ''))),
    retry: async (id) => (await queue.retry(id))?.state ?? 'none',
    list: async (state) =>
      (await queue.list({ state: state as 'dead' }))
        .map(({ id }) => id)
        .sort()
        .join(),
  }
  return {
    name: isAdmin ? 'typescript' : 'typescript-requester',
    add: ({ value, ...options }) =>
      queue
        .add(value, options)
        .then(({ duplicate, state }) => `${duplicate ? 'duplicate' : 'stored'} ${state}`, explain),
    get: async (id) => describeJob(await queue.get(id)),
    wait: (id) => queue.result(id, { waitMs: 0 }).then((value) => `result ${value}`, explain),
    manager: isAdmin ? manager : undefined,
  }
}

function pythonCallers(url: string, keys: string[], cleanup: AsyncDisposableStack): Caller[] {
  const child = Bun.spawn([PYTHON, `${import.meta.dir}/model-caller.py`, 'mail', url, ...keys], { stdin: 'pipe' })
  cleanup.defer(async () => {
    await child.stdin.end()
    await child.exited
  })
  const output = child.stdout.pipeThrough(new TextDecoderStream()).getReader()
  return keys.map((_, index) => {
    const [add, get, wait, cancel, retry, list] = ['add', 'get', 'wait', 'cancel', 'retry', 'list'].map(
      (verb) => async (given: unknown) => {
        await child.stdin.write(`${JSON.stringify([index, verb, given])}\n`)
        let line = ''
        while (!line.endsWith('\n')) line += (await output.read()).value ?? 'exited\n'
        return line.trimEnd()
      },
    )
    const manager = index === 0 ? { cancel, retry, list } : undefined
    return { name: index === 0 ? 'python' : 'python-requester', add, get, wait, manager }
  })
}

test.each(repetitions(['standalone', 'cluster'] as const))(
  'every answer is allowed (%s)',
  async (deployment) => {
    await using cleanup = new AsyncDisposableStack()
    const { folder, remove } = createScratchFolder('job-model')
    cleanup.defer(remove)
    const brokers = await SecuredBrokers.start(deployment, folder)
    cleanup.defer(() => brokers.end())
    await brokers.call('PUT', '/v1/queues/mail', { attemptsMax: 0 })
    const line = `key create web --role requester --queues mail --server ${brokers.urls[0]} --key-file ${folder}/admin.key`
    const keys = [brokers.adminKey, (await runCli(line.split(' '))).out.trim()]
    const seed = Number(process.env['NARU_SEED'] ?? 1)
    const random = new SimRandom(seed, 'faults')
    // A repeated redrive finds no dead job, so it has another answer.
    const proxy = await LossyProxy.start(
      async () => random.pick(brokers.urls),
      (path) => (path.includes('/redrive') ? 'none' : random.pick(['none', 'none', 'none', 'cut', 'half', 'twice'])),
    )
    cleanup.defer(() => proxy.stop())
    const [send, sendAsRequester] = keys.map((key): Send => async (method, path, body, idempotencyKey) => {
      const headers = {
        authorization: `Bearer ${key}`,
        'content-type': 'application/json',
        ...(idempotencyKey && { 'idempotency-key': idempotencyKey }),
      }
      for (const deadline = Date.now() + 60_000; ; await Bun.sleep(100)) {
        const url = new URL(path, `${random.pick(brokers.urls)}/v1/queues/mail/`)
        const answer = await (
          await fetch(url, { method, headers, body: JSON.stringify(body) ?? null, keepalive: false })
        ).json()
        if (answer.retryable !== true || Date.now() > deadline) return answer
      }
    })
    const options = { brokers: proxy.url, followLeader: 'none', timeoutMs: 60_000, onWarning() {} } as const
    const callers = [
      httpCaller('http', send, true),
      httpCaller('http-requester', sendAsRequester, false),
      ...keys.map((key, index) =>
        typeScriptCaller(cleanup.use(new JobQueue('mail', { ...options, key })), index === 0),
      ),
      ...pythonCallers(proxy.url, keys, cleanup),
    ]
    const world = { callers, send, restart: () => brokers.restart(), rest: () => Bun.sleep(100) }
    const seen = await runAgainstModel(world, seed, repetitionCount(1_000, 300))
    expect([...seen]).toEqual(expect.arrayContaining(['add conflict', 'get dead', 'cancel cancelled', 'wait result']))
    expect(proxy.done.cut).toBeGreaterThan(0)
  },
  1_200_000,
)
