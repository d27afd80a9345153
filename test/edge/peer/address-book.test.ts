// Tests when a broker keeps the stored addresses of its peers, and when it discards them.

import { expect, test } from 'bun:test'
import { PeerAddressBook } from '../../../src/edge/peer/index.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

const events = { info() {}, warn() {}, error() {} }
const urls = (...hosts: string[]): string[] => hosts.map((host) => `http://${host}:7070`)

test.each([
  ['keeps', 'nothing has changed', 'a', ['x', 'y']],
  ['keeps', 'only its own address has changed', 'd', ['x', 'y']],
  ['keeps', 'only the seeds have changed', 'a', ['a', 'e']],
  ['keeps', 'the new seeds name a known peer', 'd', ['d', 'b']],
  ['keeps', 'it has moved and has no seeds', 'd', []],
  ['discards', 'its address and all seeds are new', 'd', ['d', 'e', 'f']],
])('a broker %s the stored addresses if %s', (result, _, host, seeds) => {
  const { folder, remove } = createScratchFolder('address-book')
  try {
    const first = new PeerAddressBook(folder, events)
    first.recordSite(urls('a')[0], urls('x', 'y'))
    for (const [i, address] of urls('b', 'c').entries()) first.put(i + 2, address)
    new PeerAddressBook(folder, events).recordSite(urls(host)[0], urls(...seeds))
    const stored = Array.from(new PeerAddressBook(folder, events).entries(), ([, address]) => address)
    expect(stored).toEqual(result === 'keeps' ? urls('b', 'c') : [])
  } finally {
    remove()
  }
})
