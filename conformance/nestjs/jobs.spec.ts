import assert from 'node:assert/strict'
import { once } from 'node:events'
import { it } from 'node:test'
import { type DynamicModule, Global, Inject, Injectable, Module, type ModuleMetadata, Scope } from '@nestjs/common'
import { REQUEST } from '@nestjs/core'
import { HealthCheckService, TerminusModule } from '@nestjs/terminus'
import { Test } from '@nestjs/testing'
import type { EmbeddedBroker } from 'tidelog'
import {
  checkQueue,
  getQueueToken,
  InjectQueue,
  type Job,
  OnWorkerEvent,
  Processor,
  type Queue,
  QueueModule,
  WorkerHost,
} from 'tidelog-nestjs/queue'
import { atEnd, brokerFor, logged, logger, startProgram, until } from './support.js'

async function startApp(broker: EmbeddedBroker, { imports = [], providers }: ModuleMetadata) {
  const root = QueueModule.forRoot({ url: `http://${broker.http}`, defaults: { attempts: 2, backoffMs: 1 } })
  const builder = Test.createTestingModule({ imports: [root, ...imports], providers })
  const app = await builder.setLogger(logger).compile()
  await app.init()
  atEnd(() => app.close())
  return { app, mail: app.get<Queue<string>>(getQueueToken('mail')) }
}

const imports = [QueueModule.registerQueue({ name: 'mail' })]

it('a processor runs the jobs of an injected queue, and hears of each attempt and end', async t => {
  const events: string[] = []
  @Injectable()
  class Signup {
    constructor(@InjectQueue('mail') readonly mail: Queue<string>) {}
  }
  @Processor('mail')
  class Mailer extends WorkerHost {
    process({ value }: Job<string>) {
      if (value === 'bad') throw new Error('no address')
      return 'sent'
    }
    @OnWorkerEvent('active') active(job: Job<string>) {
      events.push(`active ${job.value} ${job.attempt}`)
    }
    @OnWorkerEvent('completed') completed(job: Job<string>, result: string) {
      events.push(`completed ${job.value} ${result}`)
    }
    @OnWorkerEvent('failed') failed(job: Job<string>, error: Error) {
      events.push(`failed ${job.value} ${error.message}`)
    }
    @OnWorkerEvent('dead') dead(job: Job<string>, error: Error) {
      events.push(`dead ${job.value} ${error.message}`)
    }
  }
  const alias = { provide: 'alias', useExisting: Mailer }
  const { app } = await startApp(await brokerFor(t), { imports, providers: [Signup, Mailer, alias] })
  await app.get(Signup).mail.add({ value: 'good' })
  await until(() => events.length === 2)
  await app.get(Signup).mail.add({ value: 'bad' })
  await until(() => events.length === 7)
  const attempt = (number: number) => [`active bad ${number}`, 'failed bad no address']
  assert.deepEqual(events, [
    'active good 1',
    'completed good sent',
    ...attempt(1),
    ...attempt(2),
    'dead bad no address',
  ])
  assert.deepEqual(logged, [])
  assert.equal(app.get(Mailer).worker.concurrency, 1)
})

it("Nest's logger gets the failures of a processor without listeners", async t => {
  @Processor('mail')
  class Mailer extends WorkerHost {
    process() {
      throw new Error('no address')
    }
  }
  const { mail } = await startApp(await brokerFor(t), { imports, providers: [Mailer] })
  await mail.add({ id: 'a', value: 'a' })
  await until(() => logged.includes('Job a of mail, attempt 2: no address'))
})

it('a listener that throws is reported, and its job is completed all the same', async t => {
  const errors: string[] = []
  @Processor('mail')
  class Mailer extends WorkerHost {
    process() {}
    @OnWorkerEvent('active') active() {
      throw new Error('no metrics')
    }
    @OnWorkerEvent('error') error(error: Error, job: Job<string>) {
      errors.push(`${job.value}: ${error.message}`)
    }
  }
  const { mail } = await startApp(await brokerFor(t), { imports, providers: [Mailer] })
  await mail.add({ value: 'a' })
  await mail.idle({ timeoutMs: 60_000 })
  assert.deepEqual([errors, logged, (await mail.info()).completed], [['a: no metrics'], [], 1])
})

it('a processor with the scope of a request has an instance for each job, also in its listeners', async t => {
  const seen: string[] = []
  @Processor('mail', { scope: Scope.REQUEST })
  class Mailer extends WorkerHost {
    runs = 0
    constructor(@Inject(REQUEST) readonly job: Job<string>) {
      super()
    }
    process() {
      this.runs++
    }
    @OnWorkerEvent('completed') completed() {
      seen.push(`${this.job.value} ${this.runs} ${this.worker.concurrency}`)
    }
  }
  const { mail } = await startApp(await brokerFor(t), { imports, providers: [Mailer] })
  await mail.add([{ value: 'a' }, { value: 'b' }])
  await until(() => seen.length === 2)
  assert.deepEqual(seen.sort(), ['a 1 1', 'b 1 1'])
})

it('a module that registers only a name gets the options that another has given', async t => {
  const broker = await brokerFor(t)
  @Module({ providers: [{ provide: 'url', useValue: `http://${broker.http}` }], exports: ['url'] })
  class Config {}
  @Injectable()
  class Signup {
    @InjectQueue('mail') readonly mail!: Queue<string>
  }
  @Global()
  @Module({ imports, exports: [QueueModule] })
  class AllQueues {}
  @Module({ providers: [Signup] })
  class Producing {}
  const useFactory = async () => ({ topic: 'letters', group: 'senders', attempts: 7 })
  const app = await Test.createTestingModule({
    imports: [
      Producing,
      AllQueues,
      QueueModule.registerQueueAsync({ name: 'mail', useFactory }),
      QueueModule.forRootAsync({
        imports: [Config],
        inject: ['url'],
        useFactory: async (url: string) => ({ url, defaults: { attempts: 2 } }),
      }),
    ],
  }).compile()
  atEnd(() => app.close())
  const { mail } = app.get(Signup)
  await mail.add({ value: 'a' })
  const [job] = await mail.take({ waitMs: 30_000 })
  assert.deepEqual([mail.topic, mail.group, job?.attempts], ['letters', 'senders', 7])
})

it('the start fails, and says why, if queues or processors are declared wrongly', async t => {
  const broker = await brokerFor(t)
  const twice = [3, 4].map(attempts => QueueModule.registerQueue({ name: 'mail', attempts }))
  await assert.rejects(startApp(broker, { imports: twice }), /registered with different options/)
  @Processor('other')
  class Lost extends WorkerHost {
    process() {}
  }
  await assert.rejects(startApp(broker, { imports, providers: [Lost] }), /needs the queue other/)
  @Processor('mail')
  class Plain {}
  await assert.rejects(startApp(broker, { imports, providers: [Plain] }), /Plain must extend WorkerHost/)
  assert.throws(() => OnWorkerEvent('stalled' as never), /must be one of active/)
  assert.throws(() => Processor('mail', { limiter: {} } as never), /it has concurrency(?!.*onDead).*graceMs/)
  const second = QueueModule.forRoot({ url: `http://${broker.http}` })
  await assert.rejects(startApp(broker, { imports: [second, ...imports] }), /forRoot is imported twice/)
  const compile = (module: DynamicModule) => Test.createTestingModule({ imports: [module] }).compile()
  await assert.rejects(compile(imports[0]), /Import QueueModule.forRoot/)
  await assert.rejects(compile(QueueModule.forRoot({ defaultJobOptions: {} } as never)), /use defaults/)
})

it('a module can export QueueModule after forRoot, as with BullModule', async t => {
  const { http } = await brokerFor(t)
  @Module({ imports: [QueueModule.forRoot({ url: `http://${http}` })], exports: [QueueModule] })
  class Infrastructure {}
  const app = await Test.createTestingModule({ imports: [Infrastructure, ...imports] }).compile()
  atEnd(() => app.close())
  const mail = app.get<Queue<string>>(getQueueToken('mail'))
  assert.equal((await mail.add({ value: 'a' })).offset, 0)
  await assert.rejects(mail.add('welcome' as never, { to: 'ada' } as never), /as in add\(\{ name/)
})

it('a waiting job starts only after the bootstrap hooks of the root module', async t => {
  const broker = await brokerFor(t)
  const outside = await broker.queue('mail')
  await outside.add({ value: 'a' })
  @Processor('mail')
  class Mailer extends WorkerHost {
    process() {}
    onApplicationBootstrap() {
      assert.throws(() => this.worker, /starts only after/)
    }
  }
  await startApp(broker, { imports, providers: [Mailer] })
  await outside.idle({ timeoutMs: 60_000 })
})

it('a job that outlasts the grace of a shutdown is aborted, and uses no attempt', async t => {
  const broker = await brokerFor(t)
  let isRunning = false
  @Processor('mail', { graceMs: 50 })
  class Mailer extends WorkerHost {
    async process({ signal }: Job<string>) {
      isRunning = true
      await once(signal, 'abort')
      throw new Error('The database is closed.')
    }
  }
  const { app, mail } = await startApp(broker, { imports, providers: [Mailer] })
  await mail.add({ value: 'a' })
  await until(() => isRunning)
  await app.close()
  const [job] = await (await broker.queue('mail')).take({ waitMs: 30_000 })
  assert.equal(job?.attempt, 1)
})

it('at SIGTERM, a running job finishes before its database is closed', async t => {
  const broker = await brokerFor(t)
  const { child, lines, ended } = await startProgram(broker)
  const jobs = await broker.queue('slow-jobs')
  await jobs.add({ id: 'a', value: 1 })
  await until(() => lines.includes('job began'))
  child.kill('SIGTERM')
  await until(() => lines.includes('stopping'))
  child.stdin.write('\n')
  await ended
  assert.equal(await jobs.result('a', { waitMs: 30_000 }), 'open')
})

it('the process ends with a failure if its worker is refused', async t => {
  const broker = await brokerFor(t)
  const { lines, ended } = await startProgram(broker)
  await broker.deleteTopic('slow-jobs')
  assert.deepEqual(await ended, [1, null])
  assert.match(lines.join(), /slow-jobs/)
})

it('an application starts although a provider has a field named constructor', async t => {
  const providers = [{ provide: 'labels', useValue: { constructor: 'builder' } }]
  const { app } = await startApp(await brokerFor(t), { imports, providers })
  assert.equal(app.get('labels').constructor, 'builder')
})

it('Terminus shows a queue as up, and as down without its broker', async t => {
  const broker = await brokerFor(t)
  const { app, mail } = await startApp(broker, { imports: [...imports, TerminusModule] })
  const check = (timeoutMs: number) =>
    app.get(HealthCheckService).check([() => checkQueue('mail', mail, { timeoutMs })])
  assert.deepEqual((await check(30_000)).details, { mail: { status: 'up' } })
  const fault = broker.faults.always('*', { drop: true })
  await assert.rejects(check(100), ({ response }) => response.error.mail.status === 'down')
  fault.remove()
})
