// Lists the receipts of a delivery, so that the broker can release records that it does not pass on to their receiver.

import type { DeliveryReceipt } from '../machine/commands.ts'
import type { QueueDelivery } from '../requests.ts'

export function receiptsOf({ parts }: Pick<QueueDelivery, 'parts'>): DeliveryReceipt[] {
  return parts.flatMap(({ partition, lease, attempts }) =>
    Array.from(attempts.keys(), (offset) => ({ partition, offset, lease })),
  )
}
