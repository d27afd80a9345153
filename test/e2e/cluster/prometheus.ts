// Runs a Prometheus server that scrapes brokers every second, using the configuration and rules in scripts/deploy.

import { join } from 'node:path'
import { findFreePort } from '../../support/free-port.ts'

const PROMETHEUS_CONFIG_DIR = join(import.meta.dir, '../../../scripts/deploy/prometheus')

export class PrometheusProcess {
  readonly #child: Bun.Subprocess
  readonly #port = findFreePort()

  private constructor(folder: string, config: string) {
    const storage = `--storage.tsdb.path=${join(folder, 'prometheus')}`
    const listen = `--web.listen-address=127.0.0.1:${this.#port}`
    this.#child = Bun.spawn(['prometheus', `--config.file=${config}`, storage, listen], {
      stdio: ['ignore', 'ignore', 'ignore'],
    })
  }

  /** Starts Prometheus with its data in `folder`. If `caFile` is set, it scrapes over TLS and trusts that CA. */
  static async start(folder: string, urls: readonly string[], caFile?: string): Promise<PrometheusProcess> {
    const tls = caFile === undefined ? '' : `    scheme: https\n    tls_config: { ca_file: ${caFile} }\n`
    const config = (await Bun.file(join(PROMETHEUS_CONFIG_DIR, 'prometheus.yml')).text())
      .replace('scrape_interval: 15s', 'scrape_interval: 1s')
      .replace('[naru.rules.yml]', `[${join(PROMETHEUS_CONFIG_DIR, 'naru.rules.yml')}]`)
      .replace("['localhost:7070']", JSON.stringify(urls.map((url) => new URL(url).host)))
    const path = join(folder, 'prometheus.yml')
    await Bun.write(path, config + tls)
    return new PrometheusProcess(folder, path)
  }

  /** Runs an instant query and returns the value of each series, omitting NaN. */
  async valuesOf(query: string): Promise<string[]> {
    const url = `http://127.0.0.1:${this.#port}/api/v1/query?${new URLSearchParams({ query })}`
    const { status, error, data } = (await (await fetch(url, { proxy: '' })).json()) as {
      status: string
      error?: string
      data: { result: { value: [number, string] }[] }
    }
    if (status !== 'success') throw new Error(`${query}: ${error}`)
    return data.result.map(({ value }) => value[1]).filter((value) => value !== 'NaN')
  }

  async end(): Promise<void> {
    this.#child.kill()
    await this.#child.exited
  }
}
