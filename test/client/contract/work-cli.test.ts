// Checks the promises of the workers guide for `naru work` with the narrowest key. Signals and exit codes, which depend
// on neither the key nor the deployment, are tested in `test/e2e/queues/work-cli.test.ts`.

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { SecuredBrokers } from './harness.ts'
import { range, sorted, Stage, until } from './stage.ts'

const DEPLOYMENTS = ['standalone', 'cluster'] as const

describe.each(DEPLOYMENTS.slice(0, process.env['NARU_CONTRACT'] === undefined ? 1 : 2))(
  'naru work (%s)',
  (deployment) => {
    const { folder, remove } = createScratchFolder('contract-work')
    const children: Bun.Subprocess[] = []
    let brokers: SecuredBrokers
    let stageCount = 0

    beforeAll(async () => {
      brokers = await SecuredBrokers.start(deployment, folder)
    })
    afterAll(async () => {
      for (const child of children) child.kill('SIGKILL')
      await brokers.end()
      remove()
    })

    /** Creates a topic with `count` jobs, and its queue unless `settings` is null. `work` runs a script for each job. */
    async function prepare(count: number, settings: object | null = {}) {
      const cell = { runtime: 'bun', transport: 'poll', pace: 'fast', deployment } as const
      const { urls, adminKey } = brokers
      const stage = new Stage(
        { cell, brokers: urls, adminKey, controlUrl: '', indexes: [], isChild: false },
        stageCount++,
      )
      const path = `/v1/topics/${stage.topic}/queues/${stage.group}`
      await stage.createTopic(1, count)
      if (settings !== null) await stage.admin('PUT', path, { backoffMs: [0], ...settings })
      const keyFile = join(folder, `${stage.topic}.key`)
      writeFileSync(keyFile, await stage.key('worker'), { mode: 0o600 })
      const work = (script: string, ...flags: string[]) => {
        const connection = ['--server', urls.join(), '--key-file', keyFile]
        const argv = [binaryPath(), 'work', stage.topic, '--queue', stage.group, ...connection, ...flags]
        const child = Bun.spawn([...argv, '--', 'sh', '-c', `read n; ${script}`], { stdout: 'pipe', stderr: 'pipe' })
        children.push(child)
        const stop = async () => {
          child.kill('SIGTERM')
          const [code, out, err] = await Promise.all([child.exited, child.stdout.text(), child.stderr.text()])
          return { code, values: sorted(out.split('\n').slice(0, -1).map(Number)), err }
        }
        return { child, stop }
      }
      const counts = () => stage.admin<Record<string, number>>('GET', path)
      const untilSettled = () => until(() => counts().then(({ completed, dead }) => completed + dead === count))
      const listDead = async () =>
        (await stage.admin<{ records: object[] }>('GET', `${path}/records?state=dead`)).records
      return { stage, work, counts, untilSettled, listDead }
    }

    // Runs alone, because the start of the other tests can delay a request by more than the lease.
    test('runs each job once, even if it takes longer than its lease', async () => {
      const { work, untilSettled } = await prepare(20, { leaseMs: 4_000 })
      const { stop } = work('[ $n != 0 ] || sleep 8; echo $n', '--concurrency', '3')
      await untilSettled()
      expect(await stop()).toEqual({ code: 0, values: range(0, 20), err: '' })
    })

    test.concurrent(
      'retries a failed job, and stores the last line of standard error when the job is dead',
      async () => {
        const { work, untilSettled, listDead } = await prepare(1, { attemptsMax: 2 })
        const { stop } = work('echo first >&2; printf "\\033[31mattempt $NARU_ATTEMPT\\033[0m\\n" >&2; exit 1')
        await untilSettled()
        expect(await listDead()).toMatchObject([{ attempts: 2, reason: 'attempt 2' }])
        expect((await stop()).code).toBe(0)
      },
    )

    test.concurrent('acknowledges the running jobs on SIGTERM and leaves no lease', async () => {
      const { work, counts } = await prepare(500)
      const { stop } = work('sleep 0.5; echo $n', '--concurrency', '3')
      await until(async () => (await counts())['completed'] > 0)
      const { code, values } = await stop()
      expect([code, await counts()]).toMatchObject([0, { completed: values.length, leased: 0, failed: 0 }])
    })

    test.concurrent('warns if its key creates the queue without a dead-letter topic', async () => {
      const { stage, work, untilSettled } = await prepare(1, null)
      const { stop } = work('true')
      await untilSettled()
      expect((await stop()).err).toContain(`${stage.topic}.${stage.group}.dead`)
    })

    test.concurrent('takes no healthy job to the dead letters with a job that kills the worker', async () => {
      const { work, counts, listDead } = await prepare(4, { attemptsMax: 3, leaseMs: 4_000 })
      const start = () => work('if [ $n = 1 ]; then kill -9 $PPID; else sleep 0.5; fi', '--concurrency', '10')
      let worker = start()
      await until(async () => {
        if (worker.child.signalCode !== null) worker = start()
        const { completed, dead } = await counts()
        return completed + dead === 4
      })
      await worker.stop()
      expect(await listDead()).toMatchObject([{ value: 1 }])
    })

    test('completes every job while a broker is killed', async () => {
      const { work, counts, untilSettled } = await prepare(20, { leaseMs: 4_000 })
      const { stop } = work('sleep 0.2; echo $n', '--concurrency', '2')
      await until(async () => (await counts())['completed'] > 0)
      await brokers.restart()
      await untilSettled()
      const { code, values } = await stop()
      expect([code, [...new Set(values)]]).toEqual([0, range(0, 20)])
    })
  },
)
