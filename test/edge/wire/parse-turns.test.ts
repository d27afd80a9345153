// Tests the turns in which large buffered bodies are parsed.

import { expect, test } from 'bun:test'
import { waitForParseTurn } from '../../../src/edge/wire/parse-turns.ts'

test('turns are taken in order, with other work between them, even if a request fails or never ends', async () => {
  const steps: string[] = []
  const parse = async (name: string) => {
    await waitForParseTurn()
    steps.push(name)
    setImmediate(() => steps.push('other'))
    if (name === 'fails') throw new Error('failed')
    if (name === 'stalls') await new Promise(() => {})
  }
  void parse('stalls')
  await Promise.allSettled([parse('fails'), parse('last')])
  expect(steps.slice(0, 5)).toEqual(['stalls', 'other', 'fails', 'other', 'last'])
})
