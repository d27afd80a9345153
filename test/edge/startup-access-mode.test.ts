// Tests how a starting broker chooses the access mode from the cluster metadata, its settings and its listen address.

import { expect, test } from 'bun:test'
import type { Broker } from '../../src/core/broker/index.ts'
import type { AccessCommand, AccessMode } from '../../src/core/cluster/metadata/index.ts'
import { parseApiKey, generateApiKey } from '../../src/edge/auth/index.ts'
import { resolveConfig } from '../../src/edge/config.ts'
import { initializeAccessMode } from '../../src/edge/node/access.ts'

const ADMIN_KEY = parseApiKey(generateApiKey((bytes) => bytes.fill(1)))
const ALL_INTERFACES_FLAGS = { host: '0.0.0.0' }
const JWT_FLAGS = { jwtFile: 'issuers.json' }
const JOIN_FLAGS = { join: 'other:7070', clusterSecretFile: 'x' }

interface Case {
  readonly known?: AccessMode
  readonly topics?: number
  readonly hasKey?: true
  readonly flags?: Readonly<Record<string, string>>
  /** The access mode that the broker sets, or null if it sets none. A pattern matches the expected startup error. */
  readonly becomes: AccessMode | null | RegExp
  readonly warns?: string
}

const cases: readonly (Case & { what: string })[] = [
  { what: 'a broker on loopback starts without authentication', becomes: null },
  { what: 'a new cluster with a key file requires keys', hasKey: true, becomes: 'required' },
  { what: 'a cluster with topics stays open without a key file', topics: 1, becomes: null },
  {
    what: 'an open cluster with topics does not start with only a key file',
    hasKey: true,
    topics: 1,
    becomes: /^--admin-key-file is set, but authentication is off.*pass --access required.*--access open/,
  },
  {
    what: 'an open cluster with topics does not start with only a JWT file',
    topics: 1,
    flags: JWT_FLAGS,
    becomes: /^--jwt-file is set, but authentication is off.*--admin-key-file.*--access required.*--access open/,
  },
  {
    what: 'a new cluster does not start with a JWT file and no admin key',
    flags: JWT_FLAGS,
    becomes: /^--jwt-file is set.*pass --admin-key-file \(generate the key with naru key new\)\. To allow/,
  },
  { what: 'a new cluster with both files requires keys', hasKey: true, flags: JWT_FLAGS, becomes: 'required' },
  {
    what: '--access open keeps a cluster with topics open despite both files',
    hasKey: true,
    topics: 1,
    flags: { ...JWT_FLAGS, access: 'open' },
    becomes: 'open',
  },
  {
    what: 'a cluster that was declared open stays open despite a key file, with a warning',
    known: 'open',
    hasKey: true,
    becomes: null,
    warns: 'access-still-open',
  },
  {
    what: 'a broker restarts with --access open and a key file without a warning',
    known: 'open',
    hasKey: true,
    flags: { access: 'open' },
    becomes: null,
  },
  {
    what: 'a broker with a key file joins a cluster that requires keys',
    known: 'required',
    hasKey: true,
    flags: JOIN_FLAGS,
    becomes: null,
  },
  { what: 'a broker without a key file joins a cluster that has no access mode', flags: JOIN_FLAGS, becomes: null },
  { what: 'a cluster that was declared open starts without a flag', known: 'open', becomes: null },
  {
    what: 'a cluster that requires keys starts with only a JWT file',
    known: 'required',
    flags: JWT_FLAGS,
    becomes: null,
  },
  {
    what: 'an open cluster with topics does not start on all interfaces with only a key file',
    hasKey: true,
    topics: 1,
    flags: ALL_INTERFACES_FLAGS,
    becomes: /--access required/,
  },
  {
    what: '--access required enables authentication on a cluster with topics',
    hasKey: true,
    topics: 1,
    flags: { ...ALL_INTERFACES_FLAGS, access: 'required' },
    becomes: 'required',
    warns: 'keys-in-clear',
  },
  {
    what: 'a broker with a key file cannot join a cluster that has no access mode',
    hasKey: true,
    flags: JOIN_FLAGS,
    becomes: /^--admin-key-file is set.*PUT \/v1\/access/,
  },
  {
    what: 'a broker with --access required cannot join an open cluster',
    hasKey: true,
    flags: { ...JOIN_FLAGS, access: 'required' },
    becomes: /the cluster that it joins does not require API keys/,
  },
  {
    what: 'joining an open cluster on all interfaces fails and explains how to enable authentication',
    flags: { ...JOIN_FLAGS, ...ALL_INTERFACES_FLAGS },
    becomes: /PUT \/v1\/access/,
  },
  { what: 'the stored access mode applies if no flag is passed', known: 'required', becomes: null },
  {
    what: 'startup fails if --access conflicts with the stored mode',
    known: 'required',
    flags: { access: 'open' },
    becomes: /--access open conflicts with the access mode of the cluster, which is required/,
  },
  {
    what: 'listening on all interfaces requires a key file or --access open',
    flags: ALL_INTERFACES_FLAGS,
    becomes: /--admin-key-file/,
  },
  {
    what: '--access open on all interfaces starts with a warning',
    flags: { ...ALL_INTERFACES_FLAGS, access: 'open' },
    becomes: 'open',
    warns: 'open-to-everyone',
  },
  {
    what: 'open access on all interfaces cannot be combined with allowing every origin',
    flags: { ...ALL_INTERFACES_FLAGS, access: 'open', allowOrigins: '*' },
    becomes: /--allow-origins/,
  },
  {
    what: 'requiring keys on all interfaces without TLS logs a warning',
    flags: ALL_INTERFACES_FLAGS,
    hasKey: true,
    becomes: 'required',
    warns: 'keys-in-clear',
  },
]

test.each(cases)(
  'access mode at broker startup: $what',
  async ({ known = null, topics = 0, hasKey, flags = {}, becomes, warns }) => {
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
    const settled = initializeAccessMode(broker, resolved.config, hasKey === true ? ADMIN_KEY : null, events)
    if (becomes instanceof RegExp) await expect(settled).rejects.toThrow(becomes)
    else await settled
    expect(decided).toEqual(typeof becomes === 'string' ? [becomes] : [])
    expect(warned).toEqual(warns === undefined ? [] : [warns])
  },
)
