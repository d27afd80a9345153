// What becomes of access at the start of a broker: by the metadata, its settings and where it listens.

import { expect, test } from 'bun:test'
import type { Broker } from '../../src/core/broker/index.ts'
import type { AccessCommand, AccessMode } from '../../src/core/cluster/index.ts'
import { keyPartsOf, newKeyText } from '../../src/edge/auth/index.ts'
import { resolveConfig } from '../../src/edge/config.ts'
import { settleAccess } from '../../src/edge/node/access.ts'

const KEY = keyPartsOf(newKeyText((bytes) => bytes.fill(1)))
const OPEN = { host: '0.0.0.0' }
const JOINS = { join: 'other:7070', clusterSecretFile: 'x' }

interface Case {
  readonly known?: AccessMode
  readonly topics?: number
  readonly hasKey?: true
  readonly flags?: Readonly<Record<string, string>>
  /** What it decides; null: nothing. A pattern: why it does not start. */
  readonly becomes: AccessMode | null | RegExp
  readonly warns?: string
}

const cases: readonly (Case & { what: string })[] = [
  { what: 'on loopback nobody is asked', becomes: null },
  { what: 'a new cluster with a key file asks for keys', hasKey: true, becomes: 'required' },
  { what: 'one that is in use stays open', hasKey: true, topics: 1, becomes: null, warns: 'access-still-open' },
  {
    what: 'one that is in use is not opened to others in spite of a key file',
    hasKey: true,
    topics: 1,
    flags: OPEN,
    becomes: /--access required/,
  },
  {
    what: 'one that is in use is closed when somebody says so',
    hasKey: true,
    topics: 1,
    flags: { ...OPEN, access: 'required' },
    becomes: 'required',
    warns: 'keys-in-clear',
  },
  { what: 'one that joins decides nothing', hasKey: true, flags: JOINS, becomes: null, warns: 'access-still-open' },
  {
    what: 'one that joins cannot close',
    hasKey: true,
    flags: { ...JOINS, access: 'required' },
    becomes: /being joined, which has open access/,
  },
  {
    what: 'one that joins is told where to close it, with a key file or without',
    flags: { ...JOINS, ...OPEN },
    becomes: /PUT \/v1\/access/,
  },
  { what: 'what is known wins', known: 'required', becomes: null },
  {
    what: 'a flag that differs ends the start',
    known: 'required',
    flags: { access: 'open' },
    becomes: /--access open conflicts with the access mode of the cluster, which is required/,
  },
  { what: 'others get in only when somebody says so', flags: OPEN, becomes: /--admin-key-file/ },
  { what: 'open to everyone', flags: { ...OPEN, access: 'open' }, becomes: 'open', warns: 'open-to-everyone' },
  { what: 'every page too', flags: { ...OPEN, access: 'open', allowOrigins: '*' }, becomes: /--allow-origins/ },
  { what: 'keys in clear', flags: OPEN, hasKey: true, becomes: 'required', warns: 'keys-in-clear' },
]

test.each(cases)('$what', async ({ known = null, topics = 0, hasKey, flags = {}, becomes, warns }) => {
  const resolved = resolveConfig(flags, {}, {})
  if (resolved.kind === 'invalid') throw new Error(resolved.problems.join())
  const decided: (AccessMode | undefined)[] = []
  const warned: string[] = []
  const member = {
    changeAccess: async (command: AccessCommand) => {
      if (command.kind !== 'set-access') throw new Error(command.kind)
      decided.push(command.mode)
      return { kind: 'access', mode: command.mode, anonymous: [] }
    },
  }
  const broker = { image: { access: { mode: known }, topicCount: topics }, member } as unknown as Broker
  const events = { info() {}, warn: (event: string) => void warned.push(event), error() {} }
  const settled = settleAccess(broker, resolved.config, hasKey === true ? KEY : null, events)
  if (becomes instanceof RegExp) await expect(settled).rejects.toThrow(becomes)
  else await settled
  expect(decided).toEqual(typeof becomes === 'string' ? [becomes] : [])
  expect(warned).toEqual(warns === undefined ? [] : [warns])
})
