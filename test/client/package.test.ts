// Tests the installed client package. Runs the examples from the client guide, and compiles the type declarations in a
// separate project in strict mode.

import { $ } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BrokerProcess, createScratchFolder } from '../support/broker-process.ts'
import { readDocExample, readDocExampleOutput } from '../support/doc-examples.ts'
import { runShellScript } from '../support/shell.ts'
import { testRequiring } from '../support/requirements.ts'
import { ensureClientBuilt } from './built-client.ts'
import { CLIENT_RUNTIMES } from './runtimes.ts'

const ROOT = join(import.meta.dir, '../..')
const project = createScratchFolder('package')
const data = createScratchFolder('package-data')
let broker: BrokerProcess

beforeAll(async () => {
  await ensureClientBuilt()
  mkdirSync(join(project.folder, 'node_modules'))
  symlinkSync(join(ROOT, 'dist/client'), join(project.folder, 'node_modules/naru-client'))
  writeFileSync(join(project.folder, 'package.json'), '{"type":"module"}')
  broker = await BrokerProcess.start({ data: data.folder })
}, 60_000)

afterAll(async () => {
  await broker.stop()
  project.remove()
  data.remove()
})

for (const [index, runtime] of CLIENT_RUNTIMES.entries())
  testRequiring(runtime)(
    `the first example of the client guide prints the documented output (${runtime})`,
    async () => {
      const code = readDocExample('client-example')
        .replace('http://localhost:7070', broker.url)
        .replaceAll("'orders'", `'orders-${index}'`)
      const file = `example-${index}.js`
      writeFileSync(join(project.folder, file), code)
      const { stdout, stderr, exitCode } = await $`${runtime} ${file}`.cwd(project.folder).quiet().nothrow()
      expect(stderr.toString()).toBe('')
      expect(stdout.toString()).toBe(readDocExampleOutput('client-example'))
      expect(exitCode).toBe(0)
    },
    30_000,
  )

test('the group consumer of the client guide receives a record', async () => {
  writeFileSync(
    join(project.folder, 'billing.js'),
    readDocExample('group-client').replace('http://localhost:7070', broker.url),
  )
  await broker.call('POST', '/v1/topics/orders/records', { records: [{ key: 'ann', value: { item: 'tea' } }] })
  const billing = Bun.spawn(['node', 'billing.js'], { cwd: project.folder, stdout: 'pipe', stderr: 'inherit' })
  const { value } = await billing.stdout.getReader().read()
  billing.kill()
  await billing.exited
  expect(new TextDecoder().decode(value)).toBe('ann tea\n')
}, 20_000)

test('the worker of the client guide retries a failed job', async () => {
  const code = readDocExample('queue-worker').replace('http://localhost:7070', broker.url)
  writeFileSync(join(project.folder, 'sending.js'), new Bun.Transpiler({ loader: 'ts' }).transformSync(code))
  await runShellScript(readDocExample('worker-setup').replaceAll('http://localhost:7070', broker.url), project.folder)
  const sending = Bun.spawn(['node', 'sending.js'], { cwd: project.folder, stdout: 'pipe', stderr: 'inherit' })
  const { value } = await sending.stdout.getReader().read()
  sending.kill()
  await sending.exited
  expect(Bun.stripANSI(new TextDecoder().decode(value))).toBe(readDocExampleOutput('queue-worker'))
}, 20_000)

/** Common module resolution modes: current Node, bundlers, and the legacy mode that predates `exports`. */
const MODULE_RESOLUTIONS = {
  nodenext: { module: 'nodenext' },
  bundler: { module: 'esnext', moduleResolution: 'bundler' },
  node10: { module: 'esnext', moduleResolution: 'node10', ignoreDeprecations: '6.0' },
}

test.each(Object.keys(MODULE_RESOLUTIONS) as (keyof typeof MODULE_RESOLUTIONS)[])(
  'the package types accept valid code and reject invalid code with module resolution %s',
  async (resolution) => {
    writeFileSync(
      join(project.folder, 'typed.ts'),
      `import { Consumer, type ConsumedRecord, NaruError, Producer, type ProducerOptions, type RecordBatch, type Sent } from 'naru-client'
    const options: ProducerOptions = { brokers: ['http://localhost:7070'], compression: 'gzip' }
    export const sent: Promise<Sent> = new Producer(options).send('t', { value: new Uint8Array(1) })
    export async function each(batch: RecordBatch): Promise<ConsumedRecord | undefined> { return batch.records[0] }
    export const run = new Consumer({ brokers: 'http://localhost:7070', topics: 't' }).run(async (batch) => void (await each(batch)))
    export const isNone = (error: unknown): boolean => error instanceof NaruError && error.outcome === 'none' && error.code === 'disk-low'
    `,
    )
    writeFileSync(
      join(project.folder, 'wrong.ts'),
      "import { Producer } from 'naru-client'\nnew Producer({ brokers: 1 })\n",
    )
    const compilerOptions = {
      strict: true,
      noEmit: true,
      // Skip checking TypeScript's own DOM declarations, which would take most of the compile time.
      skipDefaultLibCheck: true,
      ...MODULE_RESOLUTIONS[resolution],
      target: 'es2022',
      lib: ['es2022', 'dom'],
      types: [],
    }
    writeFileSync(join(project.folder, 'tsconfig.json'), JSON.stringify({ compilerOptions, include: ['*.ts'] }))
    const { stdout } = await $`${join(ROOT, 'node_modules/.bin/tsc6')} -p .`.cwd(project.folder).quiet().nothrow()
    const faults = stdout
      .toString()
      .split('\n')
      .filter((line) => line.includes('error'))
    expect(faults).toEqual([expect.stringMatching(/^wrong\.ts\(2,\d+\): error TS2322/)])
  },
  30_000,
)
