// Runs Python programs that use the client, either from its source or from an installation.

import { $ } from 'bun'
import { join } from 'node:path'

/** Runs Python with the client's source and its pinned dependencies. */
export const PYTHON = join(import.meta.dir, '../../scripts/python')
export const PYTHON_CLIENT = join(import.meta.dir, '../../src/client-python')

/** Creates a virtual environment in `folder` as a user would, and returns its interpreter. */
export async function installInNewEnvironment(folder: string, ...requirements: string[]): Promise<string> {
  const python = join(folder, 'venv/bin/python')
  await $`${process.env['NARU_PYTHON'] ?? 'python3'} -m venv ${folder}/venv`
  await $`${python} -m pip install --quiet --disable-pip-version-check --no-compile ${requirements}`.cwd(folder)
  return python
}
