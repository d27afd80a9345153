// Starts a broker whose Kafka listener requires TLS and credentials.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateApiKey } from '../../../src/edge/auth/index.ts'
import { TestCertificateAuthority } from '../../e2e/http/certificate-authority.ts'
import { BrokerProcess, createScratchFolder } from '../broker-process.ts'
import { kafkaPortOf } from './wire-client.ts'

export interface SecuredKafkaBroker {
  readonly broker: BrokerProcess
  readonly port: number
  /** It has signed the certificate `broker`. */
  readonly authority: TestCertificateAuthority
  readonly ca: string
  readonly adminKey: string
  /** Sends an HTTP request with the admin key. */
  readonly call: <Body>(method: string, path: string, body?: object) => Promise<Body>
}

export async function startSecuredBroker(
  cleanup: AsyncDisposableStack,
  more: readonly string[] = [],
): Promise<SecuredKafkaBroker> {
  const { folder } = cleanup.adopt(createScratchFolder('kafka'), ({ remove }) => remove())
  const authority = await TestCertificateAuthority.make(folder, 'ca')
  const { cert, key } = await authority.sign('broker', 'localhost')
  const [adminKey, keyFile] = [generateApiKey((bytes) => void crypto.getRandomValues(bytes)), join(folder, 'admin.key')]
  writeFileSync(keyFile, adminKey, { mode: 0o600 })
  const flags = ['--kafka-port', '0', '--tls-cert', cert, '--tls-key', key, '--admin-key-file', keyFile, ...more]
  const broker = await BrokerProcess.start({ data: join(folder, 'data'), flags, caFile: authority.path })
  cleanup.defer(() => broker.kill())
  const ca = readFileSync(authority.path, 'utf8')
  const call = async <Body>(method: string, path: string, body?: object): Promise<Body> => {
    const headers = { authorization: `Bearer ${adminKey}`, 'content-type': 'application/json' }
    const response = await fetch(broker.url + path, { method, headers, body: JSON.stringify(body), tls: { ca } })
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`)
    return JSON.parse(text || 'null') as Body
  }
  return { broker, port: kafkaPortOf(broker), authority, ca, adminKey, call }
}
