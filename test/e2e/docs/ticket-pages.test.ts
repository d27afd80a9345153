// Runs the manual's pages that use tickets in a real browser, behind its nginx configuration, on a broker that requires keys.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { BrokerProcess, createScratchFolder, waitUntil } from '../../support/broker-process.ts'
import { startChromium } from '../../support/chromium.ts'
import { DOCUMENTATION_PAGES, readDocExample } from '../../support/doc-examples.ts'
import { findFreePort } from '../../support/free-port.ts'
import { startNginxSite } from '../../support/nginx-site.ts'
import { callAs } from '../../support/pages.ts'
import { testRequiring } from '../../support/requirements.ts'

const test = testRequiring('chromium', 'nginx')

test('the pages stay live when their tickets end, and nginx logs no ticket', async () => {
  await using stack = new AsyncDisposableStack()
  const { folder } = stack.adopt(createScratchFolder('ticket-pages'), ({ remove }) => remove())
  const [key, keyFile] = [generateApiKey(randomFillSync), join(folder, 'admin.key')]
  writeFileSync(keyFile, key, { mode: 0o600 })
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags: ['--admin-key-file', keyFile] })
  stack.defer(() => broker.kill())
  const call = async (method: string, path: string, body?: unknown) =>
    (await callAs(key, method, `${broker.url}/v1/${path}`, body)).json
  const port = findFreePort()
  const { outputs } = await Bun.build({
    entrypoints: [join(import.meta.dir, '../../../src/client/index.ts')],
    target: 'browser',
  })
  const roomScript = /## The page\n\n```ts\n([^]*?)```/.exec(DOCUMENTATION_PAGES.get('docs/guides/rooms.md')!)![1]
  const pages: Record<string, { html: string; ticket: object }> = {
    socket: {
      html: `<script>${readDocExample('socket-page')}${readDocExample('socket-ticket')}</script>`,
      ticket: { topics: ['news'], unfiltered: true, actions: ['read', 'write'] },
    },
    room: {
      html: `<script type="module">${roomScript.replace('naru-client', '/client.js')}</script>`,
      ticket: { topics: ['messages'], tags: ['ann'] },
    },
    progress: {
      html: readDocExample('progress-page'),
      ticket: { topics: ['videos.progress', 'videos.results'], tags: ['ann'] },
    },
  }
  const backend = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch({ url, method, headers }) {
      const name = new URL(url).pathname.slice(1)
      if (name === 'client.js') return new Response(outputs[0])
      if (name !== 'ticket') {
        const html = pages[name]?.html.replace('localhost:7070', `127.0.0.1:${port}/naru`) ?? ''
        return new Response(html, { headers: { 'content-type': 'text/html' } })
      }
      const created = await call('POST', 'tickets', {
        ...pages[headers.get('referer')!.split('/')[3]].ticket,
        subject: 'ann',
      })
      return method === 'POST' ? new Response(created.ticket) : Response.json(created)
    },
  })
  stack.defer(() => backend.stop(true))
  const site = stack.use(await startNginxSite(folder, port, backend.port!, [broker.url]))
  const browser = stack.adopt(await startChromium(), (started) => started.close())
  for (const resource of ['topics/news', 'topics/messages', 'queues/videos']) await call('PUT', resource, {})

  const printed: string[] = []
  const urls: string[] = []
  const open = async (name: string) => {
    const page = await browser.newPage()
    page.on('console', (message) => printed.push(message.text()))
    page.on('request', (request) => urls.push(request.url()))
    page.on('websocket', (socket) => urls.push(socket.url()))
    await page.goto(`http://127.0.0.1:${port}/${name}`)
    return page
  }
  const awaitPrinted = (...lines: string[]) => waitUntil(async () => lines.every((line) => printed.includes(line)))
  await Promise.all([open('socket'), open('room')])
  await awaitPrinted('joined', 'online')
  const progress = await open('progress')
  for (const round of ['first', 'second']) {
    await call('POST', 'topics/news/records', [{ value: `${round} news` }])
    await call(
      'POST',
      'topics/messages/records',
      ['bob', 'ann'].map((tag) => ({ value: `${round} for ${tag}`, tags: [tag] })),
    )
    await call('POST', 'topics/videos/records', [{ value: 1, tags: ['ann'], headers: { 'job-id': round } }])
    const { records } = await call('POST', 'queues/videos/receive?wait=30s')
    await call('POST', 'queues/videos/ack', { receipts: [records[0].receipt] })
    await awaitPrinted(`${round} news`, `${round} for ann`)
    await progress.getByText(`${round}: completed`).waitFor()
    // A revocation closes a socket with the same code as an expiry.
    await call('POST', 'tickets/revoke', { subject: 'ann' })
  }
  expect(printed.filter((line) => line.includes('bob'))).toEqual([])
  expect(urls.filter((url) => url.includes('ticket=') && !url.includes('/records/stream'))).toEqual([])

  // A failed request is also a matter for the error log.
  await browser.close()
  await waitUntil(async () => site.readLogs().includes('/records/stream" 200'))
  await broker.stop()
  await fetch(urls.find((url) => url.includes('ticket='))!)
  await waitUntil(async () => /records\/stream" 502/.test(site.readLogs()))
  expect(site.readLogs()).not.toMatch(/nt\d\.|ticket=|bearer/i)
})
