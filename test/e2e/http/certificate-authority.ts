// A certificate authority for tests. It uses openssl to issue certificates for localhost.

import { join } from 'node:path'
import { runShellScript } from '../../support/shell.ts'

export class TestCertificateAuthority {
  readonly #folder: string
  readonly #name: string

  private constructor(folder: string, name: string) {
    this.#folder = folder
    this.#name = name
  }

  static async make(folder: string, name: string): Promise<TestCertificateAuthority> {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${name}.key`
    const as = '-addext basicConstraints=critical,CA:TRUE -addext keyUsage=critical,keyCertSign'
    await runShellScript(`openssl req -x509 ${key} -out ${name}.pem -days 30 -subj "/CN=${name}" ${as} 2>&1`, folder)
    return new TestCertificateAuthority(folder, name)
  }

  /** Creates an intermediate CA that this one has signed. */
  async makeIntermediate(name: string): Promise<TestCertificateAuthority> {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${name}.key`
    const by = `-CA ${this.#name}.pem -CAkey ${this.#name}.key -addext basicConstraints=critical,CA:TRUE`
    await runShellScript(`openssl req -x509 ${key} ${by} -out ${name}.pem -subj "/CN=${name}" 2>&1`, this.#folder)
    return new TestCertificateAuthority(this.#folder, name)
  }

  get path(): string {
    return join(this.#folder, `${this.#name}.pem`)
  }

  /**
   * Issues a certificate and writes `<file>.pem` and `<file>.key`. `clock` holds environment variables that set
   * openssl's clock, and therefore the start of the validity period.
   */
  async sign(
    file: string,
    commonName: string,
    days = 10,
    clock: Readonly<Record<string, string>> = {},
  ): Promise<{ readonly cert: string; readonly key: string }> {
    const key = `-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout ${file}.key`
    const names = 'subjectAltName=DNS:localhost,IP:127.0.0.1'
    const by = `-CA ${this.#name}.pem -CAkey ${this.#name}.key`
    const line = `openssl req -x509 ${key} ${by} -out ${file}.pem -days ${days} -subj "/CN=${commonName}" -addext ${names}`
    const variables = Object.entries(clock).map(([name, value]) => `${name}='${value}'`)
    await runShellScript(`${variables.join(' ')} ${line} -addext basicConstraints=CA:FALSE 2>&1`, this.#folder)
    return { cert: join(this.#folder, `${file}.pem`), key: join(this.#folder, `${file}.key`) }
  }
}
