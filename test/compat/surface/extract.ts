// Extracts the public surface of one build.

import { BrokerProcess, createScratchFolder } from '../../support/broker-process.ts'
import { extractApi } from './api.ts'
import { extractEvents, extractMetrics, extractSettings, SourceTree } from './catalogues.ts'
import { extractClient } from './client.ts'
import { extractCommands } from './commands.ts'
import type { Surface } from './surface.ts'

export interface Build {
  binary: string
  /** The folder of the built client package. */
  client: string
  /** The root of the source tree that the executable and the client were built from. */
  root: string
}

export async function extractSurface({ binary, client, root }: Build): Promise<Surface> {
  const sources = new SourceTree(root)
  const scratch = createScratchFolder('surface')
  const broker = await BrokerProcess.start({ data: scratch.folder, binary })
  try {
    return {
      ...(await extractApi(broker)),
      commands: await extractCommands(binary),
      settings: await extractSettings(broker, sources),
      metrics: await extractMetrics(broker, sources),
      events: await extractEvents(sources),
      ...(await extractClient(client)),
    }
  } finally {
    await broker.kill()
    scratch.remove()
  }
}
