// The shape of what a broker was started with, as operators ask for it.

import { z } from '@hono/zod-openapi'

const SettingShape = z
  .object({
    name: z.string().describe('As in the config file.'),
    flag: z.string(),
    variable: z.string(),
    value: z
      .string()
      .describe(
        'As the flag takes it. Of a secret there is the path of its file; user and password of a URL are `***`.',
      ),
    defaultValue: z.string(),
    source: z.enum(['flag', 'variable', 'file', 'default']).describe('Where the value comes from.'),
    about: z.string(),
  })
  .openapi('BrokerSetting')

export const SettingsShape = z
  .object({
    broker: z.int(),
    build: z.object({
      version: z.string(),
      commit: z.string().describe('Of the sources; `unknown` where they had no history.'),
      bun: z.string().describe('Version of the runtime.'),
      platform: z.string(),
    }),
    settings: z.array(SettingShape),
  })
  .openapi('BrokerSettings')

export type SettingsView = z.output<typeof SettingsShape>
