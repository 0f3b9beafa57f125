/** Nest replaces the error of a handler, so without this filter an invalid event would be retried like any other. */
import { type ArgumentsHost, BadRequestException, Catch } from '@nestjs/common'
import { BaseRpcExceptionFilter, KafkaRetriableException } from '@nestjs/microservices'
import { type Observable, throwError } from 'rxjs'
import { isInvalidRecordError } from '../../clients/kafka/api/errors.ts'
import { InvalidRecordError } from '../../kafka.ts'
import { DeliveryContext, requests } from './context.ts'

/** Makes an event invalid if its handler throws an `InvalidRecordError`, or a pipe a `BadRequestException`. */
export class KafkaFilter extends BaseRpcExceptionFilter {
  override catch(error: unknown, host: ArgumentsHost): Observable<unknown> {
    // The base filter of Nest 11.2 hides this one too.
    if (error instanceof KafkaRetriableException) return throwError(() => error)
    const context = host.switchToRpc().getContext()
    if (!(context instanceof DeliveryContext) || requests.has(context)) return super.catch(error, host)
    if (isInvalidRecordError(error)) return throwError(() => error)
    if (!(error instanceof BadRequestException)) return super.catch(error, host)
    return throwError(() => new InvalidRecordError(JSON.stringify(error.getResponse()), { cause: error }))
  }
}
Catch()(KafkaFilter)
