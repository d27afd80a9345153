export { TicketRevoker } from './ticket-revoker.ts'
