// Installs the programs that host the client in tests. They are too large to be development dependencies.

import { $ } from 'bun'
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { NPM_INSTALL } from '../../support/npm-project.ts'

const TOOLS = join(import.meta.dir, '../../../.tools')
const PACKAGES = {
  workerd: ['workerd@1.20270101.1'],
  opentelemetry: [
    '@opentelemetry/api@1.10.0',
    '@opentelemetry/context-async-hooks@3.2.0',
    '@opentelemetry/core@3.2.0',
    '@opentelemetry/sdk-trace@3.2.0',
    '@opentelemetry/instrumentation-undici@0.37.0',
  ],
  'edge-runtime': ['edge-runtime@4.0.1'],
  'next-14': ['next@14.2.35', 'react@18.3.1', 'react-dom@18.3.1'],
  'next-16': ['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'],
  jest: ['jest@30.5.2', 'jest-environment-jsdom@30.5.2'],
  'react-native': ['@react-native/babel-preset@0.89.1', '@babel/core@7.29.21'],
  'package-linters': ['publint@0.3.25', '@arethetypeswrong/cli@0.18.6'],
}

export type HostTool = keyof typeof PACKAGES

/** Returns the folder whose `node_modules` has the tool, and installs it on first use. */
export async function installHostTool(tool: HostTool): Promise<string> {
  const folder = join(TOOLS, `${tool}-${Bun.hash.crc32(PACKAGES[tool].join())}`)
  if (existsSync(folder)) return folder
  mkdirSync(TOOLS, { recursive: true })
  const partial = mkdtempSync(`${folder}.`)
  try {
    await $`${NPM_INSTALL} --no-update-notifier --loglevel=error --no-save --prefix . ${PACKAGES[tool]}`
      .cwd(partial)
      .quiet()
    if (!existsSync(folder)) renameSync(partial, folder)
  } finally {
    rmSync(partial, { recursive: true, force: true })
  }
  return folder
}
