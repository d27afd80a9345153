// Checks that a host that is stopped stores the records that were added in it, or logs their loss.

import { $ } from 'bun'
import { expect } from 'bun:test'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

const SOCKET = 'site.sock'

/** The arguments of Python, and how the host is asked to add records. An RQ worker adds them and exits by itself. */
export const ENDING_HOSTS = {
  Uvicorn: [`-m uvicorn --uds ${SOCKET} --lifespan off adding:asgi`, 'request'],
  gunicorn: [`-m gunicorn --bind unix:${SOCKET} adding:wsgi`, 'request'],
  'gunicorn with threads': [`-m gunicorn --bind unix:${SOCKET} --threads 4 adding:wsgi`, 'request'],
  Celery: ['-m celery --app celery_tasks worker --pool prefork --concurrency 1', 'task'],
  RQ: ['-m rq_job', 'itself'],
} as const

/** Hosts that close the producer in a shutdown hook. Their signal goes to all of their processes, as that of systemd does. */
export const HOOKED_HOSTS = {
  'Uvicorn with its hook': [`-m uvicorn --uds ${SOCKET} --workers 2 hooked:asgi`, 'request'],
  'gunicorn with its hook': [`-m gunicorn --bind unix:${SOCKET} --config python:hooked hooked:wsgi`, 'request'],
  'Celery with its hook': ENDING_HOSTS.Celery,
} as const

export async function checkEnding(
  python: string,
  name: keyof typeof ENDING_HOSTS | keyof typeof HOOKED_HOSTS,
  signal: 'SIGTERM' | 'SIGINT',
  isBrokerUp: boolean,
): Promise<void> {
  await using cleanup = new AsyncDisposableStack()
  const [command, trigger] = { ...ENDING_HOSTS, ...HOOKED_HOSTS }[name]
  const { folder } = cleanup.adopt(createScratchFolder('ending'), ({ remove }) => remove())
  const broker = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data') }), (one) => one.kill())
  await broker.setUp('PUT', '/v1/topics/events', { partitions: 1 })
  if (!isBrokerUp) await broker.kill()
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    PYTHONPATH: import.meta.dir,
    PYTHONDONTWRITEBYTECODE: '1',
    NARU_SERVER: broker.url,
    ACTIONS: name in HOOKED_HOSTS ? 'hooked' : 'adding',
    EXIT_SILENCE_S: isBrokerUp ? '90' : '0.2',
  }
  const log = Bun.file(join(folder, 'host.log'))
  const host = Bun.spawn([python, ...command.split(' ')], {
    cwd: folder,
    env,
    stdout: 'ignore',
    stderr: log,
    detached: true,
  })
  const hasExited = (): boolean => host.exitCode !== null || host.signalCode !== null
  cleanup.defer(() => {
    if (!hasExited()) process.kill(-host.pid, 'SIGKILL')
  })

  if (trigger === 'request')
    await waitUntil(async () => hasExited() || (await fetch('http://localhost/add', { unix: join(folder, SOCKET) })).ok)
  if (trigger === 'task') {
    await waitUntil(() => hasExited() || existsSync(join(folder, 'results')))
    await $`${python} -m celery_tasks add`.cwd(folder).env(env).quiet()
  }
  if (trigger !== 'itself') process.kill(name in HOOKED_HOSTS ? -host.pid : host.pid, signal)
  await waitUntil(hasExited)
  const output = await log.text()
  if (isBrokerUp) expect(await broker.readValues('events'), output).toHaveLength(10)
  else expect(output).toContain('10 records passed to add() may be lost')
}
