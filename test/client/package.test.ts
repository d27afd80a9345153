// Tests the installed client package. Runs the examples from the client guide, and compiles the type declarations in a
// separate project in strict mode.

import { $ } from 'bun'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { DOCUMENTATION_PAGES, readDocExample, readDocExampleOutput } from '../support/doc-examples.ts'
import { testRequiring } from '../support/requirements.ts'
import { runShellScript } from '../support/shell.ts'
import { ensureClientBuilt } from './built-client.ts'
import { CLIENT_RUNTIMES } from './runtimes.ts'
import { repetitions } from '../support/repetitions.ts'

const ROOT = join(import.meta.dir, '../..')
const project = createScratchFolder('package')
const data = createScratchFolder('package-data')
let broker: BrokerProcess

beforeAll(async () => {
  await ensureClientBuilt()
  mkdirSync(join(project.folder, 'node_modules'))
  symlinkSync(join(ROOT, 'dist/client'), join(project.folder, 'node_modules/naru-client'))
  symlinkSync(join(ROOT, 'node_modules/zod'), join(project.folder, 'node_modules/zod'))
  writeFileSync(join(project.folder, 'package.json'), '{"type":"module"}')
  broker = await BrokerProcess.start({ data: data.folder })
})

afterAll(async () => {
  await broker.stop()
  project.remove()
  data.remove()
})

/** Returns an example from the documentation as JavaScript that connects to the test broker. */
function readRunnableExample(name: string): string {
  const code = readDocExample(name).replaceAll('http://localhost:7070', broker.url)
  return new Bun.Transpiler({ loader: 'ts' }).transformSync(code)
}

for (const [index, runtime] of CLIENT_RUNTIMES.entries())
  testRequiring(runtime)(
    `the first example of the client guide prints the documented output (${runtime})`,
    async () => {
      const code = readRunnableExample('client-example').replaceAll('"orders"', `"orders-${index}"`)
      const file = `example-${index}.js`
      writeFileSync(join(project.folder, file), code)
      const { stdout, stderr, exitCode } = await $`${runtime} ${file}`.cwd(project.folder).quiet().nothrow()
      expect(stderr.toString()).toBe('')
      expect(stdout.toString()).toBe(readDocExampleOutput('client-example'))
      expect(exitCode).toBe(0)
    },
  )

testRequiring('node')('the package produces a record where require() cannot load an ES module', async () => {
  const code = `const producer = new (require('naru-client').Producer)({ brokers: '${broker.url}' })
    producer.send('required', { value: 1 }).then(({ offset }) => (console.log(String(offset)), producer.close()))`
  writeFileSync(join(project.folder, 'required.cjs'), code)
  expect(await $`node --no-require-module required.cjs`.cwd(project.folder).text()).toBe('0\n')
})

test('the group consumer of the client guide receives a record', async () => {
  writeFileSync(join(project.folder, 'billing.js'), readRunnableExample('group-client'))
  await broker.call('POST', '/v1/topics/orders/records', { records: [{ key: 'ann', value: { item: 'tea' } }] })
  const billing = Bun.spawn(['node', 'billing.js'], { cwd: project.folder, stdout: 'pipe', stderr: 'inherit' })
  const { value } = await billing.stdout.getReader().read()
  billing.kill()
  await billing.exited
  expect(new TextDecoder().decode(value)).toBe('ann tea\n')
})

test('the examples of the application testing guide pass', async () => {
  writeFileSync(join(project.folder, 'mail.test.mjs'), readDocExample('application-test'))
  writeFileSync(join(project.folder, 'mail-double.test.mjs'), readDocExample('double-test'))
  const environment = { PATH: `${dirname(binaryPath())}:${process.env['PATH']}` }
  expect(await runShellScript('node --test', project.folder, environment)).toMatch(/\bpass 2\n/)
})

test('the email example of the worker guide prints the documented output', async () => {
  const start = (name: string): Bun.Subprocess<'ignore', 'pipe', 'inherit'> => {
    writeFileSync(join(project.folder, `${name}.js`), readRunnableExample(name))
    return Bun.spawn(['node', `${name}.js`], {
      cwd: project.folder,
      stdout: 'pipe',
      stderr: 'inherit',
      timeout: 50_000,
    })
  }
  const sortLines = (text: string): string[] => text.split('\n').toSorted()
  expect(await start('email-setup').exited).toBe(0)
  const worker = start('email-worker')
  await pollUntilTrue(Date.now() + 45_000, async () => {
    const queue = await broker.call<{ completed: number; dead: number }>('GET', '/v1/queues/mail')
    return queue.completed === 2 && queue.dead === 1
  })
  worker.kill('SIGTERM')
  expect(await worker.exited).toBe(0)
  expect(sortLines(await worker.stdout.text())).toEqual(sortLines(readDocExampleOutput('email-worker')))
  expect(await start('email-retry').stdout.text()).toBe(readDocExampleOutput('email-retry'))
})

test.each(['batch-example', 'progress-example'])('the %s prints the documented output', async (name) => {
  writeFileSync(join(project.folder, `${name}.js`), readRunnableExample(name))
  const printed = await $`node ${name}.js`.cwd(project.folder).text()
  // A busy machine can skip a report of progress.
  const lines = readDocExampleOutput(name).split('\n')
  expect(printed).toBe(lines.filter((line) => !line.includes('%') || printed.split('\n').includes(line)).join('\n'))
})

/** Uses of the worker's types that the examples do not show. */
const WORKER_TYPE_USES = `import { type MultiQueueWorkerOptions, Worker } from 'naru-client'
  type Options = ConstructorParameters<typeof Worker>[0]
  export const nameOf = (options: Options): string => options.topic + '/' + options.queue
  export const widen = (options: MultiQueueWorkerOptions): Options => options
  const unset = { key: undefined, schema: undefined, concurrency: undefined, leaseMs: undefined, timeoutMs: undefined }
  const worker = new Worker({ brokers: '', topic: 't', queue: 'q', ...unset, onCompleted: undefined, onFailed: undefined })
  process.once('SIGTERM', worker.close.bind(worker))
  export const listener: (signal: NodeJS.Signals) => void = worker.close.bind(worker)
  const deadline: Parameters<Worker['close']>[0] = { timeoutMs: undefined }
  await worker.close(deadline)
`

test('every TypeScript example, and every JavaScript example that uses the client, compiles in strict mode', async () => {
  const folder = join(project.folder, 'examples')
  mkdirSync(folder)
  const pages = [...DOCUMENTATION_PAGES, ['client/README.md', readFileSync(join(ROOT, 'src/client/README.md'), 'utf8')]]
  let count = 0
  for (const [page, text] of pages) {
    for (const { 1: language, 2: code, index } of text.matchAll(
      /^ *```(ts|typescript|js|javascript)\n([^]*?)^ *```/gm,
    )) {
      if (language.startsWith('j') && !code.includes('naru-client')) continue
      const line = text.slice(0, index).split('\n').length
      writeFileSync(join(folder, `${page.replaceAll('/', '-')}-line-${line}.mts`), code)
      count++
    }
  }
  expect(count).toBeGreaterThan(10)
  writeFileSync(join(folder, 'worker-types.mts'), WORKER_TYPE_USES)
  const compilerOptions = {
    strict: true,
    // `tsc --init` also enables these two checks.
    exactOptionalPropertyTypes: true,
    noUncheckedIndexedAccess: true,
    noEmit: true,
    skipLibCheck: true,
    module: 'nodenext',
    target: 'es2022',
    types: ['node'],
    typeRoots: [join(ROOT, 'node_modules/@types')],
  }
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
  const { stdout, exitCode } = await $`${join(ROOT, 'node_modules/.bin/tsc6')} -p .`.cwd(folder).quiet().nothrow()
  expect(stdout.toString()).toBe('')
  expect(exitCode).toBe(0)
})

/** Common module resolution modes: current Node, bundlers, and the legacy mode that predates `exports`. */
const MODULE_RESOLUTIONS = {
  nodenext: { module: 'nodenext' },
  bundler: { module: 'esnext', moduleResolution: 'bundler' },
  node10: { module: 'esnext', moduleResolution: 'node10', ignoreDeprecations: '6.0' },
}

test.each(repetitions(Object.keys(MODULE_RESOLUTIONS) as (keyof typeof MODULE_RESOLUTIONS)[]))(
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
      "import { Producer } from 'naru-client'\nnew Producer({ brokers: 1 })\n" +
        "void new Producer<number>({ brokers: '' }).send('t', { value: 'text' })\n",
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
    expect(faults).toEqual([
      expect.stringMatching(/^wrong\.ts\(2,\d+\): error TS2322/),
      expect.stringMatching(/^wrong\.ts\(3,\d+\): error TS2322/),
    ])
  },
)
