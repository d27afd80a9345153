// Generates a CycloneDX software bill of materials for the executable. It lists Bun and every bundled package from
// bun.lock, so that scanners can check whether a known vulnerability affects Naru.
//
//   bun scripts/packaging/sbom.ts            writes dist/naru.cdx.json

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dir, '../..')

interface Lockfile {
  readonly workspaces: { readonly '': { readonly dependencies: Readonly<Record<string, string>> } }
  /** Maps the install path of each package to its name@version, registry, dependencies and integrity hash. */
  readonly packages: Readonly<Record<string, readonly [string, string, PackageDependencies, string]>>
}
interface PackageDependencies {
  readonly dependencies?: Readonly<Record<string, string>>
  readonly optionalPeers?: readonly string[]
  readonly peerDependencies?: Readonly<Record<string, string>>
}

export interface SbomComponent {
  readonly type: 'library' | 'platform'
  readonly name: string
  readonly version: string
  readonly purl: string
  readonly hashes: readonly { readonly alg: 'SHA-512'; readonly content: string }[]
  readonly licenses?: readonly { readonly license: { readonly id: string } }[]
}

/** Parses bun.lock, which is JSON with trailing commas. */
function readLockfile(): Lockfile {
  const text = readFileSync(join(ROOT, 'bun.lock'), 'utf8')
  return JSON.parse(text.replace(/,(?=\s*[}\]])/g, '')) as Lockfile
}

/** Lists the direct and transitive production dependencies, with one component for each version of a package. */
export function listLibraryComponents({ workspaces, packages }: Lockfile = readLockfile()): SbomComponent[] {
  const found = new Map<string, SbomComponent>()
  const open = Object.keys(workspaces[''].dependencies).map((name) => ({ name, within: '' }))
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    const packageKey = resolvePackageKey(packages, next.name, next.within)
    if (packageKey === null || found.has(packageKey)) continue
    const [id, , { dependencies = {}, peerDependencies = {}, optionalPeers = [] }, integrity] = packages[packageKey]
    found.set(packageKey, createComponent('library', id, integrity, readLicence(packageKey)))
    const peers = Object.keys(peerDependencies).filter((name) => !optionalPeers.includes(name))
    open.push(...[...Object.keys(dependencies), ...peers].map((name) => ({ name, within: packageKey })))
  }
  const distinct = new Map(found.values().map((component) => [component.purl, component]))
  return [...distinct.values()].sort((a, b) => (a.purl < b.purl ? -1 : 1))
}

/** Lists the Bun runtime of each platform, with the hash that scripts/toolchain/bun.sh verifies. */
export function listRuntimeComponents(): SbomComponent[] {
  const lines = readFileSync(join(ROOT, 'scripts/toolchain/bun.hashes'), 'utf8').trim().split('\n')
  return lines.map((line) => line.split(' ')).map(([id, hash]) => createComponent('platform', id, hash, 'MIT'))
}

/**
 * Returns the lockfile key of package `name` as resolved from package `within`: the nearest nested copy, or else the
 * top-level one. Returns null if the package is not installed.
 */
function resolvePackageKey(packages: Lockfile['packages'], name: string, within: string): string | null {
  for (let at = within; at !== ''; at = at.slice(0, Math.max(0, at.lastIndexOf('/')))) {
    if (`${at}/${name}` in packages) return `${at}/${name}`
  }
  return name in packages ? name : null
}

function createComponent(
  type: SbomComponent['type'],
  id: string,
  integrity: string,
  licence: string | null,
): SbomComponent {
  const at = id.lastIndexOf('@')
  const [name, version] = [id.slice(0, at), id.slice(at + 1)]
  const content = Buffer.from(integrity.replace(/^sha512-/, ''), 'base64').toString('hex')
  return {
    type,
    name,
    version,
    purl: `pkg:npm/${name.replace('@', '%40')}@${version}`,
    hashes: [{ alg: 'SHA-512', content }],
    ...(licence !== null && { licenses: [{ license: { id: licence } }] }),
  }
}

function readLicence(packageKey: string): string | null {
  try {
    const text = readFileSync(join(ROOT, 'node_modules', packageKey, 'package.json'), 'utf8')
    const { license } = JSON.parse(text) as { license?: unknown }
    return typeof license === 'string' && /^[A-Za-z0-9.+-]+$/.test(license) ? license : null
  } catch {
    return null
  }
}

if (import.meta.main) {
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { version: string }
  const bill = {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: { type: 'application', name: 'naru', version, purl: `pkg:generic/naru@${version}` } },
    components: [...listRuntimeComponents(), ...listLibraryComponents()],
  }
  mkdirSync(join(ROOT, 'dist'), { recursive: true })
  writeFileSync(join(ROOT, 'dist/naru.cdx.json'), `${JSON.stringify(bill, null, 2)}\n`)
  console.error(`dist/naru.cdx.json  ${bill.components.length} components`)
}
