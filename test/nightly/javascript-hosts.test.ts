// Runs the packed client in the JavaScript hosts that CI leaves out. CI runs test/client/hosts.

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { HostStage, readGuideProgram, TOUR_RESULT } from '../client/hosts/host-stage.ts'
import { testRequiring } from '../support/requirements.ts'

const LAYOUT = 'export default function Layout({ children }) { return <html><body>{children}</body></html> }'

async function bundle(stage: HostStage, source: string, options: Partial<Bun.BuildConfig>): Promise<string> {
  stage.write({ 'entry.js': source })
  return (await Bun.build({ ...options, entrypoints: [stage.path('entry.js')] })).outputs[0].text()
}

const asCommonJs = (stage: HostStage) =>
  bundle(stage, `export * from './application.js'`, { format: 'cjs', external: ['naru-client'] })

async function expectCommonJsTour(stage: HostStage): Promise<void> {
  stage.write({ 'application.cjs': await asCommonJs(stage) })
  const program = `require('./application.cjs').tour('${stage.fixture.url}', 'tour').then((result) => console.log(JSON.stringify(result)))`
  const { stdout } = await stage.project.run('node', '--no-require-module', '-e', program)
  expect(JSON.parse(stdout)).toEqual(TOUR_RESULT)
}

test("Vercel's edge runtime serves overlapping requests with one client", async () => {
  await using stage = await HostStage.start('edge-runtime')
  const main = `import { createHandler } from './application.js'
    const handle = createHandler('${stage.fixture.url}')
    addEventListener('fetch', (event) => event.respondWith(handle(event.request, event)))`
  stage.write({ 'main.js': await bundle(stage, main, { format: 'iife' }) })
  await stage.serve(
    'node_modules/.bin/edge-runtime',
    '--listen',
    '--host',
    '127.0.0.1',
    '--port',
    `${stage.port}`,
    'main.js',
  )
  expect(await stage.call('tour', 'tour')).toEqual(TOUR_RESULT)
  for (const mode of ['await', 'waitUntil']) await stage.expectEachStoredOnce(200, { mode })
})

test.each(['next-14', 'next-16'] as const)(
  '%s shares a client, reads current values and runs the guide, in both runtimes',
  async (tool) => {
    await using stage = await HostStage.start(tool)
    const runtimes = ['nodejs', 'edge']
    const select = (runtime: string) => `\nexport const runtime = '${runtime}'`
    const isOld = tool === 'next-14'
    for (const runtime of runtimes)
      stage.write({
        [`app/${runtime}/route.js`]: `import { createHandler } from '../../application.js'
        export const POST = createHandler(process.env.NARU_SERVER)${select(runtime)}`,
        [`app/${runtime}-page/page.js`]: `import { KeyStore } from 'naru-client'
        ${isOld ? '' : `import { connection } from 'next/server'`}
        const store = new KeyStore({ brokers: process.env.NARU_SERVER, topic: 'state' })
        export default async function Page() {
          ${isOld ? '' : 'await connection()'}
          return <p>{(await store.get('shown'))?.value}</p>
        }${select(runtime)}`,
      })
    stage.write({
      'app/layout.js': LAYOUT,
      'app/signup/route.js': readGuideProgram('functions-next-send') + select(runtimes[Number(isOld)]),
      'app/jobs/route.js': readGuideProgram('functions-next-job') + select(runtimes[Number(!isOld)]),
    })
    expect(await stage.spawn('node_modules/.bin/next', 'build').exited, stage.output).toBe(0)
    expect(stage.output).not.toContain('not supported in the Edge Runtime')
    await stage.serve('node_modules/.bin/next', 'start', '--hostname', '127.0.0.1', '--port', `${stage.port}`)
    for (const runtime of runtimes) {
      const path = `/${runtime}`
      expect(await stage.call('tour', runtime, {}, 'await', path)).toEqual(TOUR_RESULT)
      await stage.expectEachStoredOnce(200, { path })
      for (const value of ['first', 'second']) {
        await stage.call('put', 'shown', { value }, 'await', path)
        expect(await (await fetch(`${stage.url}${path}-page`)).text()).toContain(`<p>${value}</p>`)
      }
    }
    await stage.expectGuideToWork()
  },
)

test.each([
  ['export', { plain: '' }],
  [
    undefined,
    {
      isr: 'revalidate = 60',
      forced: `dynamic = 'force-static'`,
      strict: `dynamic = 'error'`,
      cached: `fetchCache = 'only-cache'`,
    },
  ],
])('Next.js 14 prerenders the pages that are meant to be static (output: %p)', async (output, pages) => {
  await using stage = await HostStage.start('next-14')
  await stage.fixture.broker.produce('state', [{ key: 'shown', value: 'built' }])
  stage.write({ 'app/layout.js': LAYOUT, 'next.config.mjs': `export default ${JSON.stringify({ output })}` })
  for (const [name, setting] of Object.entries(pages))
    stage.write({
      [`app/${name}/page.js`]: `import { KeyStore } from 'naru-client'
        ${setting && `export const ${setting}`}
        export default async function Page() {
          return <p>{(await new KeyStore({ brokers: process.env.NARU_SERVER, topic: 'state' }).get('shown')).value}</p>
        }`,
    })
  expect(await stage.spawn('node_modules/.bin/next', 'build').exited, stage.output).toBe(0)
  for (const name of Object.keys(pages))
    expect(await Bun.file(stage.path(`.next/server/app/${name}.html`)).text()).toContain('<p>built</p>')
})

test.each([false, true])("the guide's Lambda handler completes a job (base64: %p)", async (isBase64Encoded) => {
  await using stage = await HostStage.start()
  stage.write({
    'handler.js': readGuideProgram('functions-lambda'),
    'main.js': `import { createServer } from 'node:http'
      import { buffer } from 'node:stream/consumers'
      import { handler } from './handler.js'
      createServer(async (request, response) => {
        const body = (await buffer(request)).toString('${isBase64Encoded ? 'base64' : 'utf8'}')
        const event = { version: '2.0', rawPath: request.url, headers: request.headers, body, isBase64Encoded: ${isBase64Encoded} }
        response.writeHead(await handler(event).then(({ statusCode }) => statusCode, () => 502)).end()
      }).listen(${stage.port}, '127.0.0.1')`,
  })
  await stage.serve('node', 'main.js')
  await stage.expectGuideToWork()
})

test('Jest with jsdom imports the client, is told which polyfills it lacks, and works with them', async () => {
  await using stage = await HostStage.start('jest')
  const brokers = stage.fixture.url
  stage.write({
    'application.cjs': await asCommonJs(stage),
    'environment.cjs': `module.exports = class extends require('jest-environment-jsdom').TestEnvironment {
      constructor(...given) {
        super(...given)
        this.global.polyfills = { fetch, Request, Response, Headers, AbortController, ReadableStream }
        Object.assign(this.global, { TextEncoder, TextDecoder })
      }
    }`,
    'client.test.cjs': `const { Admin, Consumer, KeyStore, Producer, send, Worker } = require('naru-client')
      const brokers = '${brokers}'
      test.each([
        () => new Admin({ brokers }).listTopics(),
        () => new Producer({ brokers }).send('t', { value: 1 }),
        () => new Consumer({ brokers, topics: 't' }).open(),
        () => new KeyStore({ brokers, topic: 't' }).get('k'),
        () => new Worker({ brokers, topic: 't', queue: 'q' }).run(() => {}),
        () => send({ brokers }, 't', { value: 1 }),
      ])('names the polyfill %#', (call) => expect(call()).rejects.toThrow('lacks fetch'))
      test('works with polyfills', async () => {
        Object.assign(globalThis, polyfills)
        expect(await require('./application.cjs').tour(brokers, 'tour')).toEqual(${JSON.stringify(TOUR_RESULT)})
      }, 60_000)`,
  })
  const options = `--testEnvironmentOptions={"url":"${stage.url}"}`
  expect((await stage.project.run('node_modules/.bin/jest', '--env=./environment.cjs', options)).stderr).toContain(
    '7 passed',
  )
})

test('CommonJS compiles and runs, and the package linters find nothing', async () => {
  await using stage = await HostStage.start('package-linters')
  await expectCommonJsTour(stage)
  stage.write({
    'typed.cts': `import { send } from 'naru-client'\nvoid send({ brokers: '' }, 't', { value: 1 }).then(({ offset }) => offset + 1)`,
    'typed.mts': `import { send } from 'naru-client'\nvoid send({ brokers: '' }, 't', { value: 1, delayMs: 1 }).then(({ id }) => id.length)`,
  })
  await stage.project.run(
    join(import.meta.dir, '../../node_modules/.bin/tsc6'),
    '--module',
    'node16',
    '--strict',
    '--noEmit',
    'typed.cts',
    'typed.mts',
  )
  expect((await stage.project.run('node_modules/.bin/publint', '--strict', stage.tarball)).stdout).toContain('All good')
  expect((await stage.project.run('node_modules/.bin/attw', '--no-definitely-typed', stage.tarball)).stdout).toContain(
    'No problems found',
  )
})

test("the client works after React Native's Babel preset has compiled it", async () => {
  await using stage = await HostStage.start('react-native')
  const compile = `const presets = [['@react-native/babel-preset', { enableBabelRuntime: false }]]
    const { code } = require('@babel/core').transformFileSync('node_modules/naru-client/index.js', { presets })
    fs.writeFileSync('node_modules/naru-client/index.cjs', code)`
  await stage.project.run('node', '-e', compile)
  await expectCommonJsTour(stage)
})

testRequiring('firefox-esr')('Firefox runs the client in a page of another origin', async () => {
  await using stage = await HostStage.start()
  const page = `<!doctype html><meta charset="utf-8"><script type="importmap">{"imports":{"naru-client":"/node_modules/naru-client/index.js"}}</script>
    <script type="module">import { tour } from '/application.js'
    fetch('/result', { method: 'POST', body: JSON.stringify(await tour('${stage.fixture.url}', 'tour').catch(String)) })</script>`
  const result = Promise.withResolvers()
  using _ = Bun.serve({
    hostname: '127.0.0.1',
    port: stage.port,
    routes: {
      '/page': new Response(page, { headers: { 'content-type': 'text/html' } }),
      '/application.js': Bun.file(stage.path('application.js')),
      '/node_modules/naru-client/index.js': Bun.file(stage.path('node_modules/naru-client/index.js')),
      '/result': async (request) => (result.resolve(await request.json()), new Response()),
    },
  })
  // Firefox's own requests end at this server, which is no proxy. Requests to loopback addresses bypass the setting.
  const preferences = {
    'network.proxy.type': 1,
    'network.proxy.http': '127.0.0.1',
    'network.proxy.http_port': stage.port,
    'network.proxy.ssl': '127.0.0.1',
    'network.proxy.ssl_port': stage.port,
    'network.proxy.failover_direct': false,
    'network.proxy.allow_bypass': false,
    'network.dns.forceResolve': '127.0.0.1',
    'network.trr.mode': 5,
    'network.captive-portal-service.enabled': false,
    'network.connectivity-service.enabled': false,
    'datareporting.policy.dataSubmissionEnabled': false,
  }
  stage.write({
    'profile/user.js': Object.entries(preferences)
      .map((pair) => `user_pref(${JSON.stringify(pair).slice(1, -1)});\n`)
      .join(''),
  })
  stage.spawn(
    'env',
    `HOME=${stage.project.folder}`,
    'firefox-esr',
    '--headless',
    '--no-remote',
    '--profile',
    'profile',
    `${stage.url}/page`,
  )
  expect(await result.promise).toEqual(TOUR_RESULT)
})
