// Installs the Python client's wheel, and runs it in the newest release of every host and in the recipes of the manual.

import { $ } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { buildWheel } from '../../../scripts/packaging/python-wheel.ts'
import { checkEnding, ENDING_HOSTS, HOOKED_HOSTS } from '../../client-python/hosts/endings.ts'
import { checkHost, HOSTS } from '../../client-python/hosts/hosts.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { installInNewEnvironment } from '../../support/python.ts'
import { testRequiring } from '../../support/requirements.ts'

const PACKAGES = ['django', 'gunicorn', 'gevent', 'pyuwsgi', 'fastapi', 'uvicorn', 'celery', 'ipykernel', 'rq']
const installation = createScratchFolder('python-hosts')
let python: string

beforeAll(async () => {
  python = await installInNewEnvironment(installation.folder, await buildWheel(installation.folder), ...PACKAGES)
}, 600_000)
afterAll(installation.remove)

test.each(Object.entries(HOSTS))('the Python client works in %s', (_, host) => checkHost(python, host))

for (const name of Object.keys(ENDING_HOSTS) as (keyof typeof ENDING_HOSTS)[])
  for (const signal of name === 'RQ' ? (['SIGTERM'] as const) : (['SIGTERM', 'SIGINT'] as const))
    for (const isBrokerUp of [true, false])
      (name === 'RQ' ? testRequiring('redis-server') : test)(
        `the ending of ${name} ${isBrokerUp ? 'stores' : 'logs the loss of'} added records (${signal})`,
        () => checkEnding(python, name, signal, isBrokerUp),
      )

test.each(Object.keys(HOOKED_HOSTS) as (keyof typeof HOOKED_HOSTS)[])(
  '%s stores added records if all of its processes get SIGTERM',
  (name) => checkEnding(python, name, 'SIGTERM', true),
)

/** Writes the files into a new folder, and starts a broker with one queue. */
async function setUp(cleanup: AsyncDisposableStack, queue: string, settings: object, files: Record<string, string>) {
  const { folder } = cleanup.adopt(createScratchFolder('python-recipe'), ({ remove }) => remove())
  for (const [name, text] of Object.entries(files)) await Bun.write(join(folder, name), text)
  const broker = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data') }), (started) => started.kill())
  await broker.call('PUT', queue, settings)
  const start = (...args: string[]) => {
    const env = { NARU_SERVER: broker.url, DJANGO_SETTINGS_MODULE: 'settings' }
    return cleanup.adopt(Bun.spawn([python, ...args], { cwd: folder, env }), (child) => child.kill('SIGKILL'))
  }
  return { broker, start }
}

const DJANGO_PROJECT = {
  'settings.py': `
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"`,
  'shop/__init__.py': '',
  'shop/models.py': `
from django.db import models
class Order(models.Model):
    item = models.TextField()
    shipped = models.BooleanField(default=False)`,
  'shop/views.py': readDocExample('django-view'),
  'shop/management/commands/ship_orders.py': readDocExample('django-worker'),
}

test("the guide's Django view enqueues only committed orders, and its command ships them", async () => {
  await using cleanup = new AsyncDisposableStack()
  const queue = '/v1/queues/shipments'
  const { broker, start } = await setUp(cleanup, queue, {}, DJANGO_PROJECT)
  const shell = (code: string) => start('-m', 'django', 'shell', '-v0', '-c', code)
  expect(await start('-m', 'django', 'migrate', '--run-syncdb').exited).toBe(0)
  const ordering = shell(`
from django.db import transaction
from django.test import RequestFactory
from shop.views import create_order
for item in ("rolled back", "tea"):
    with transaction.atomic():
        create_order(RequestFactory().post("/", {"item": item}))
        transaction.set_rollback(item != "tea")`)
  expect([await ordering.exited, await broker.readValues('shipments')]).toEqual([0, [{ id: 1 }]])
  const worker = start('-m', 'django', 'ship_orders')
  await waitUntil(async () => (await broker.call('GET', queue)).completed === 1)
  worker.kill('SIGTERM')
  expect(await worker.exited).toBe(0)
  const listing = shell('from shop.models import Order; print(*Order.objects.values_list("item", "shipped"))')
  expect(await listing.stdout.text()).toBe("('tea', True)\n")
})

test("the guide's process pool keeps the lease during calls that hold the global interpreter lock", async () => {
  await using cleanup = new AsyncDisposableStack()
  const queue = '/v1/queues/reports'
  const { broker, start } = await setUp(
    cleanup,
    queue,
    { leaseMs: 4_000 },
    {
      'worker.py': readDocExample('python-process-pool'),
      'reports.py': 'import ctypes\ndef render(value):\n    for _ in range(2): ctypes.PyDLL(None).sleep(5)',
    },
  )
  await broker.call('POST', '/v1/topics/reports/records', { value: 1 })
  const worker = start('worker.py')
  await waitUntil(async () => (await broker.call('GET', queue)).completed === 1)
  worker.kill('SIGTERM')
  expect([await worker.exited, (await broker.call('GET', queue)).failed]).toEqual([0, 0])
})

test.each([
  ['the private CA of the manual', /$^/],
  ['a CA without a key usage, at the latest after the command in the error', /\\\n +-addext keyUsage=\S+/],
])('the Python client trusts %s', async (name, omitted) => {
  await using cleanup = new AsyncDisposableStack()
  const { folder } = cleanup.adopt(createScratchFolder('python-ca'), ({ remove }) => remove())
  await $`bash -ec ${readDocExample('private-ca').split('export ')[0].replace(omitted, '')}`.cwd(folder).quiet()
  const caFile = join(folder, 'ca.pem')
  const flags = ['--tls-cert', join(folder, '1.pem'), '--tls-key', join(folder, '1.key')]
  const broker = cleanup.adopt(await BrokerProcess.start({ data: join(folder, 'data'), flags, caFile }), (one) =>
    one.kill(),
  )
  const run = (code: string) =>
    $`${python} -c ${`import os, sys; from naru_client import *\n${code}`} 2>&1`
      .env({ NARU_SERVER: broker.url, NARU_CA: caFile })
      .nothrow()
      .text()
  const [reissue] = /openssl req .*cRLSign/.exec(await run('Producer().send("t")')) ?? []
  expect(reissue !== undefined).toBe(name.includes('without'))
  if (reissue !== undefined) await $`bash -ec ${reissue}`.cwd(folder).quiet()
  expect(await run('print(Producer().send("t").topic)')).toBe('t\n')
})
