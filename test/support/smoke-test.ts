import { expect } from 'bun:test'

/** Checks that the broker at `url` stores and returns a record, and serves its embedded console and manual. */
export async function expectWorkingBroker(url: string): Promise<void> {
  const records = `${url}/v1/topics/greetings/records`
  expect((await fetch(records, { method: 'POST', body: 'hello' })).status).toBe(200)
  expect(await (await fetch(records)).json()).toMatchObject({ records: [{ offset: 0, value: 'hello' }] })
  for (const path of ['/', '/docs/manual/quick-start']) {
    const page = await fetch(url + path, { headers: { accept: 'text/html' } })
    expect([page.status, await page.text()]).toEqual([200, expect.stringContaining('<html')])
  }
}
