// The servers in which Python programs run, and the check that the client must pass in each of them.

import { $ } from 'bun'
import { expect } from 'bun:test'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'

interface Host {
  /** The arguments of Python. The host runs in an empty folder. */
  readonly command: string
  /** The file that the host creates when it can be asked. */
  readonly readyFile: string
  /** The arguments of Python that pass an action to the host. Without them, the action is an HTTP request. */
  readonly asker?: string
  /** True if the host ends by the signal, and not with exit code 0. */
  readonly endsBySignal?: true
}

const SOCKET = 'site.sock'

function gunicorn(flags: string): Host {
  return { command: `-m gunicorn --bind unix:${SOCKET} ${flags} django_site`, readyFile: SOCKET }
}

export const HOSTS = {
  'Django under gunicorn': gunicorn('--workers 2'),
  'Django under gunicorn with threads': gunicorn('--threads 4'),
  'Django under gunicorn with preload': gunicorn('--workers 2 --preload'),
  'Django under gunicorn with gevent': gunicorn('--worker-class gevent'),
  'Django under gunicorn with gevent and preload': gunicorn('--worker-class gevent --preload'),
  'Django under uWSGI': {
    command: `-c __import__("pyuwsgi").run() --http-socket ${SOCKET} --module django_site --master --processes 2 --die-on-term`,
    readyFile: SOCKET,
  },
  'FastAPI under uvicorn': {
    command: `-m uvicorn --uds ${SOCKET} fastapi_site:app`,
    readyFile: SOCKET,
    endsBySignal: true,
  },
  'a Celery task in a prefork worker': {
    command: '-m celery --app celery_tasks worker --pool prefork --concurrency 2',
    readyFile: 'results',
    asker: '-m celery_tasks',
  },
  'an IPython kernel': {
    command: '-m ipykernel_launcher -f ./kernel.json',
    readyFile: 'kernel.json',
    asker: '-m run_cell',
    endsBySignal: true,
  },
} satisfies Record<string, Host>

/** Checks that the host sends across a broker restart, serves requests that do not use Naru, and exits on SIGTERM. */
export async function checkHost(python: string, { command, readyFile, asker, endsBySignal }: Host): Promise<void> {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('host'), ({ remove }) => remove())
  const data = join(folder, 'data')
  let broker = await BrokerProcess.start({ data })
  cleanup.defer(() => broker.kill())
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    ...(process.env['NARU_PYTHON'] && { NARU_PYTHON: process.env['NARU_PYTHON'] }),
    PYTHONPATH: import.meta.dir,
    NARU_SERVER: broker.url,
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

  const ask = async (action: string): Promise<void> => {
    const answering =
      asker === undefined
        ? fetch(`http://localhost/${action}`, { unix: join(folder, SOCKET) }).then((response) => response.text())
        : $`${python} ${asker.split(' ')} ${action}`.cwd(folder).env(env).text()
    expect(await answering.catch((error) => `${error} ${error.stderr}`), await log.text()).toBe(action)
  }
  // The file of a socket exists before its server listens.
  const isListening = async (): Promise<boolean> => {
    const socket = await Bun.connect({ unix: join(folder, SOCKET), socket: { data() {} } })
    socket.end()
    return true
  }
  await waitUntil(() => hasExited() || (asker === undefined ? isListening() : existsSync(join(folder, readyFile))))
  for (const action of ['before', 'plain']) await ask(action)

  const flags = ['--port', String(broker.port)]
  await broker.kill()
  await ask('plain')
  const restart = async (): Promise<void> => void (broker = await BrokerProcess.start({ data, flags }))
  await Promise.all([ask('during'), restart()])
  for (const action of ['after', 'plain']) await ask(action)
  expect(await broker.readValues('events')).toEqual(['before', 'during', 'after'])

  host.kill('SIGTERM')
  await waitUntil(hasExited)
  expect(host.signalCode ?? host.exitCode).toBe(endsBySignal ? 'SIGTERM' : 0)
  expect(await log.text()).not.toMatch(/Traceback|Unclosed|SIGKILL|NO MERCY/)
}
