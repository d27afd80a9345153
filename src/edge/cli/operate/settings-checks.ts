// `naru doctor --config`: checks whether a broker could start on this host with the settings from a config file and the
// environment. It starts no broker and is safe to run while that broker is running.

import { X509Certificate } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { type Config, settingFlagName } from '../../config.ts'
import { isVariablePath, TlsCertificateStore, readSecretFile } from '../../host/index.ts'
import { CommandError } from '../output.ts'
import { bypassProxyForLoopback } from '../api-client.ts'
import { loadBrokerConfig } from '../serve.ts'
import type { DoctorCheck } from './host-checks.ts'

const SECRET_FILES = ['adminKeyFile', 'clusterSecretFile', 'archiveKeyFile', 'tlsKey'] as const
const DAY_MS = 86_400_000
const DAYS_LEFT_MIN = 14
const PROBE_TIMEOUT_MS = 5_000

/**
 * Checks the settings. `config` is null if they are invalid.
 */
export async function runSettingsChecks(file: string): Promise<{ checks: DoctorCheck[]; config: Config | null }> {
  const settings = { check: 'settings', want: 'valid' }
  let config: Config
  try {
    config = await loadBrokerConfig({ config: file })
  } catch (error) {
    if (!(error instanceof CommandError)) throw error
    return { checks: [{ state: 'fail', ...settings, found: 'invalid', fix: error.message }], config: null }
  }
  const checks: DoctorCheck[] = [
    { state: 'ok', ...settings, found: 'valid', fix: '' },
    ...SECRET_FILES.filter((name) => config[name] !== '').map((name) => secretCheck(name, config[name])),
    ...(config.tlsCert === '' ? [] : [certificateCheck(config)]),
    await portCheck(config),
    ...(await Promise.all(hostNamesToResolve(config).map(dnsCheck))),
  ]
  return { checks, config }
}

/**
 * Checks the permissions of a secret file. A broker refuses to use a secret file that is world-readable. The TLS key
 * and the cluster secret are exempt from this rule.
 */
function secretCheck(name: (typeof SECRET_FILES)[number], path: string): DoctorCheck {
  const read = readSecretFile(path)
  const about = { check: settingFlagName(name), want: 'not world-readable' }
  if (isVariablePath(path)) return { state: 'ok', ...about, found: 'in a variable', fix: '' }
  if (read.kind === 'secret') return { state: 'ok', ...about, found: 'not world-readable', fix: '' }
  if (name === 'clusterSecretFile' && readSecretFile(path, { allowsWorldAccess: true }).kind === 'secret') {
    return { state: 'warn', ...about, found: 'world-readable', fix: read.why }
  }
  return { state: name === 'tlsKey' ? 'warn' : 'fail', ...about, found: 'world-readable or missing', fix: read.why }
}

function certificateCheck({ tlsCert, tlsKey, tlsCa, tlsClientCa }: Config): DoctorCheck {
  const about = { check: 'certificate', want: `${DAYS_LEFT_MIN} days or more` }
  let served: X509Certificate
  try {
    const files = { certPath: tlsCert, keyPath: tlsKey, caPath: tlsCa, clientCaPath: tlsClientCa }
    const { cert } = new TlsCertificateStore(files).serverTls
    served = new X509Certificate(cert)
  } catch (error) {
    const fix = error instanceof Error ? error.message : String(error)
    return { state: 'fail', ...about, found: 'unusable', fix }
  }
  if (Date.parse(served.validFrom) > Date.now()) {
    return {
      state: 'fail',
      ...about,
      found: 'not yet valid',
      fix: 'check the system clock and the start date of the certificate',
    }
  }
  const days = Math.floor((Date.parse(served.validTo) - Date.now()) / DAY_MS)
  return {
    state: days < 0 ? 'fail' : days < DAYS_LEFT_MIN ? 'warn' : 'ok',
    ...about,
    found: days < 0 ? 'expired' : `${days} days left`,
    fix: `renew ${tlsCert}; ${isVariablePath(tlsCert) ? 'then restart the broker' : 'the broker reloads it within a minute'}`,
  }
}

async function portCheck(config: Config): Promise<DoctorCheck> {
  const { host, port } = config
  const about = {
    check: `port ${port}`,
    want: 'free or used by Naru',
    fix: 'stop the process that uses the port, or choose another --host or --port',
  }
  try {
    Bun.listen({ hostname: host, port, exclusive: true, socket: { data() {} } }).stop(true)
    return { state: 'ok', ...about, found: 'free' }
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'unknown error'
    if (code !== 'EADDRINUSE') return { state: 'fail', ...about, found: `cannot bind (${code})` }
    if (await isBrokerAt(config)) return { state: 'ok', ...about, found: 'used by Naru' }
    // If the broker requires client certificates, this check cannot determine whether the process that listens on the
    // port is the broker. The result is then only a warning.
    return { state: config.tlsClientCa === '' ? 'fail' : 'warn', ...about, found: 'in use' }
  }
}

/**
 * Checks whether a Naru broker is listening on the configured port. It requests an unknown path and expects a Naru
 * problem document. The request carries no API key, so the certificate does not need to be verified.
 */
async function isBrokerAt({ host, port, tlsCert }: Config): Promise<boolean> {
  const at = host === '0.0.0.0' ? '127.0.0.1' : host === '::' ? '[::1]' : host.includes(':') ? `[${host}]` : host
  const base = `${tlsCert === '' ? 'http' : 'https'}://${at}:${port}`
  bypassProxyForLoopback(base)
  const init = { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS), tls: { rejectUnauthorized: false } }
  return fetch(`${base}/v1/no-such-path`, init).then(
    async (response) => (await response.text().catch(() => '')).includes('urn:naru:problem:'),
    () => false,
  )
}

/** Returns the host names in `--join` and `--advertise`. IP addresses are omitted because they need no DNS lookup. */
function hostNamesToResolve({ join, advertise }: Config): string[] {
  const urls = [...join, advertise].filter((url) => url !== '')
  const hosts = urls.map((url) => URL.parse(url.includes('://') ? url : `http://${url}`)?.hostname ?? url)
  return [...new Set(hosts)].filter((host) => !/^(?:[\d.]+|\[.*\])$/.test(host))
}

async function dnsCheck(name: string): Promise<DoctorCheck> {
  const found = await lookup(name).catch(() => null)
  return {
    state: found === null ? 'fail' : 'ok',
    check: `name ${name}`,
    found: found?.address ?? 'does not resolve',
    want: 'resolves',
    fix: 'correct the host name in --join or --advertise, or add it to DNS or /etc/hosts',
  }
}
