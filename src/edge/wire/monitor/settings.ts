// The response schema for a broker's effective settings and build information.

import { z } from '@hono/zod-openapi'

const SettingSchema = z
  .object({
    name: z.string().describe('Name of the setting in the configuration file.'),
    flag: z.string().describe('Command-line flag of the setting.'),
    variable: z.string().describe('Environment variable of the setting.'),
    value: z
      .string()
      .describe(
        'Effective value of the setting, written as on the command line. For a secret, the path of its file is shown ' +
          'instead. Credentials in URLs are replaced with `***`.',
      ),
    defaultValue: z.string().describe('Value that applies if the setting is not configured.'),
    source: z.enum(['flag', 'variable', 'file', 'default']).describe('Source of the effective value.'),
    about: z.string().describe('Description of the setting.'),
  })
  .openapi('BrokerSetting')

export const BrokerSettingsSchema = z
  .object({
    broker: z.int().describe('Node id of the broker.'),
    build: z
      .object({
        version: z.string().describe('Naru version of the broker.'),
        commit: z.string().describe('Git commit that the executable was built from, or `unknown`.'),
        bun: z.string().describe('Version of the Bun runtime.'),
        platform: z.string().describe('Operating system and CPU architecture.'),
      })
      .describe('Build information of the executable.'),
    settings: z.array(SettingSchema).describe('Every server setting with its effective value.'),
  })
  .openapi('BrokerSettings')

export type SettingsView = z.output<typeof BrokerSettingsSchema>
