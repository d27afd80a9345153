// Extracts settings, metrics and log events. A running broker does not show all of them (the range of a setting, the
// labels of a metric without samples, an event that has not happened), so this file also reads the catalogues in the
// source tree. It finds each catalogue by one of its public entries, so the files and constants can be renamed freely.

import { Glob } from 'bun'
import { readFileSync } from 'node:fs'
import type { ZodType } from 'zod'
import type { BrokerProcess } from '../../support/broker-process.ts'
import { mapValues, type Setting, type Surface } from './surface.ts'

export class SourceTree {
  readonly #files: [path: string, text: string][]

  constructor(root: string) {
    const paths = [...new Glob('src/**/*.ts').scanSync({ cwd: root, absolute: true })]
    this.#files = paths.map((path) => [path, readFileSync(path, 'utf8')])
  }

  get texts(): string[] {
    return this.#files.map(([, text]) => text)
  }

  /** Returns the exported table that has the key `entry`, or null if the release has no such table. */
  async catalogue<Entry>(entry: string): Promise<Record<string, Entry> | null> {
    const definition = new RegExp(`^ {2}'?${entry}'?: `, 'm')
    for (const [path] of this.#files.filter(([, text]) => definition.test(text))) {
      const exported: unknown[] = Object.values(await import(path))
      const table = exported.find((one) => typeof one === 'object' && one !== null && entry in one)
      if (table !== undefined) return table as Record<string, Entry>
    }
    return null
  }
}

export async function extractSettings(broker: BrokerProcess, sources: SourceTree): Promise<Surface['settings']> {
  const catalogue = await sources.catalogue<{ schema: ZodType; default: unknown }>('clusterSecretFile')
  const response = await fetch(`${broker.url}/v1/settings`)
  const served = response.ok ? ((await response.json()) as { settings: (Setting & { name: string })[] }).settings : null
  const settings: Surface['settings'] = {}
  for (const { name, flag, variable } of served ?? Object.keys(catalogue!).map(deriveSettingNames)) {
    const { schema, default: fallback } = catalogue![name]
    settings[name] = { flag, variable }
    if (typeof fallback !== 'number') continue
    const accepts = (value: number): boolean => schema.safeParse(String(value)).success
    settings[name].range = [lastAccepted(fallback, -1, accepts), lastAccepted(fallback, 2 ** 50, accepts)]
  }
  return settings
}

/**
 * Derives the flag and the environment variable of a setting from the documented naming rule. Used for the release that
 * has no `GET /v1/settings`.
 */
function deriveSettingNames(name: string): Setting & { name: string } {
  const words = name.split(/(?=[A-Z])/)
  return { name, flag: `--${words.join('-').toLowerCase()}`, variable: `NARU_${words.join('_').toUpperCase()}` }
}

/** Binary search for the last accepted integer on the way from `accepted` to `rejected`. */
function lastAccepted(accepted: number, rejected: number, accepts: (value: number) => boolean): number {
  if (Math.abs(rejected - accepted) <= 1) return accepted
  const middle = Math.floor((accepted + rejected) / 2)
  return accepts(middle) ? lastAccepted(middle, rejected, accepts) : lastAccepted(accepted, middle, accepts)
}

export async function extractMetrics(broker: BrokerProcess, sources: SourceTree): Promise<Surface['metrics']> {
  const catalogue = await sources.catalogue<{ type: string; labels: string[] }>('naru_build_info')
  const metrics = mapValues(catalogue ?? {}, ({ type, labels }) => ({ type, labels, served: false }))
  const page = await (await fetch(`${broker.url}/metrics`)).text()
  for (const [, name, type] of page.matchAll(/^# TYPE (\S+) (\S+)$/gm)) {
    metrics[name] = { type, labels: metrics[name]?.labels ?? [], served: true }
  }
  return metrics
}

export async function extractEvents(sources: SourceTree): Promise<Surface['events']> {
  const catalogue = await sources.catalogue<{ fields: string }>('broker-ready')
  if (catalogue !== null) return mapValues(catalogue, ({ fields }): string[] => fields.match(/\w+/g) ?? [])
  // The first release has no catalogue. Its call sites give the names of its events, but not their fields.
  const calls = sources.texts.flatMap((text) => [...text.matchAll(/events\.(?:info|warn|error)\(\s*'([\w-]+)'/g)])
  return Object.fromEntries(calls.map(([, name]) => [name, []]))
}
