// Tells systemd that the broker has started, for units with `Type=notify`.

import { childEnvironment } from '../host/index.ts'

/**
 * Reports the start if systemd expects a notification. Bun has no Unix datagram sockets, so systemd's own tool sends
 * it, which requires `NotifyAccess=all`. If that fails, systemd reports a start timeout.
 */
export function notifyServiceManager(): void {
  const tool = process.env['NOTIFY_SOCKET'] === undefined ? null : Bun.which('systemd-notify')
  if (tool !== null)
    Bun.spawn([tool, '--ready'], { env: childEnvironment(), stdio: ['ignore', 'ignore', 'inherit'] }).unref()
}
