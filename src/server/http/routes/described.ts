/** The OpenAPI description of all routes, by subject. It is loaded only when a client requests it. */
import { openApiDocument } from '../openapi/document.ts'

export const openApi = openApiDocument({})
