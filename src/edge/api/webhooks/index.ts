export { receiveWebhookDelivery } from './delivery.ts'
export { WebhookDeliverySchema } from './schemas.ts'
export { redactWebhookUrl, WEBHOOK_PATH_PREFIX } from './url-secret.ts'
export { webhookOperations } from './webhooks.ts'
