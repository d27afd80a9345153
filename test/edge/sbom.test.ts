import { expect, test } from 'bun:test'
import { listLibraryComponents, listRuntimeComponents } from '../../scripts/packaging/sbom.ts'
import { dependencies, devDependencies, packageManager } from '../../package.json'

test('the SBOM lists every runtime dependency with its hash and no development dependency', () => {
  const libraries = listLibraryComponents()
  const versions = new Map(libraries.map(({ name, version }) => [name, version]))
  for (const [name, version] of Object.entries(dependencies))
    expect([name, versions.get(name)]).toEqual([name, version])
  // Transitive dependencies, such as those of prom-client and Hono's OpenAPI package, are included. Development tools
  // are not.
  expect(versions.has('tdigest') && versions.has('openapi3-ts')).toBe(true)
  expect(Object.keys(devDependencies).filter((name) => versions.has(name))).toEqual([])
  const all = [...libraries, ...listRuntimeComponents()]
  for (const { purl, hashes } of all) expect([purl, hashes[0].content.length]).toEqual([purl, 128])
  expect(new Set(all.map(({ purl }) => purl)).size).toBe(all.length)
  expect(new Set(listRuntimeComponents().map(({ version }) => `bun@${version}`))).toEqual(new Set([packageManager]))
})
