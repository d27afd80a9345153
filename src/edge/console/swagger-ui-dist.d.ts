// Type declarations for the embedded Swagger UI files. A module imported `with { type: 'file' }` evaluates to the
// file's path, not its contents.

declare module 'swagger-ui-dist/swagger-ui-bundle.js' {
  const path: string
  export default path
}

declare module 'swagger-ui-dist/swagger-ui.css' {
  const path: string
  export default path
}
