// Serves an application and its brokers on one port, with the manual's nginx configuration.

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { waitUntil } from './broker-process.ts'
import { readDocExample } from './doc-examples.ts'
import { findProgram } from './host.ts'

export interface NginxSite extends AsyncDisposable {
  /** Returns the access log and the error log. */
  readLogs(): string
}

/** The brokers are at `/naru/`, and every other path goes to `backendPort`. The site has no TLS. */
export async function startNginxSite(
  folder: string,
  port: number,
  backendPort: number,
  brokers: string[],
): Promise<NginxSite> {
  const server = readDocExample('nginx')
    .replaceAll(/^(listen|ssl_).*\n/gm, '')
    .replace(/location .*\n.*\n/, () => readDocExample('nginx-prefix').replace('127.0.0.1:7070', 'naru'))
    .replaceAll('/var/log/nginx', folder)
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`)
  // The two logs outside the server are those of a distribution's own configuration.
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; pid pid; error_log error.log; events {}
    http { access_log access.log; ${temporary.join(' ')} ${readDocExample('nginx-log')}
      upstream naru { ${brokers.map((url) => `server ${new URL(url).host} max_fails=0;`).join(' ')} }
      server { listen 127.0.0.1:${port}; location / { proxy_pass http://127.0.0.1:${backendPort}; }
        ${server} } }`,
  )
  const child = Bun.spawn([findProgram('nginx')!, '-e', 'stderr', '-p', folder, '-c', 'nginx.conf'])
  const site: NginxSite = {
    readLogs: () =>
      ['naru', 'access', 'error'].map((name) => readFileSync(join(folder, `${name}.log`), 'utf8')).join(''),
    [Symbol.asyncDispose]: async () => {
      child.kill()
      await child.exited
    },
  }
  await waitUntil(async () => (await fetch(`http://127.0.0.1:${port}`)).ok).catch((error: unknown) => {
    child.kill()
    throw error
  })
  return site
}
