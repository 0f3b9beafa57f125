/*
 * A librdkafka producer as fast as it goes: constant values, all partitions in turn, for so many seconds. Prints one line of
 * JSON about the time between the first and the last acknowledgement.
 *
 *   cc -O2 -o rdkafka-producer rdkafka-producer.c -lrdkafka
 *   rdkafka-producer BROKER TOPIC PARTITIONS VALUE-BYTES SECONDS [RECORDS-MAX [json]]
 *
 * With `json`, the values of a batch are different arrays of events, which compress about as real ones do.
 */
#include <string.h>

#include "clock.h"
#include "rdkafka-client.h"

/* Records to a partition before the next one has its turn. */
enum { CHUNK = 1000, CHUNK_OF_MANY = 10, MANY_PARTITIONS = 100 };

static long long delivered, failed;
static double first_ms, last_ms;

static void on_delivery(rd_kafka_t *producer, const rd_kafka_message_t *message, void *opaque) {
  (void)producer;
  (void)opaque;
  if (message->err) {
    failed++;
    return;
  }
  delivered++;
  /* The clock costs more than the rest of this: looked at once in a while. */
  if (delivered % CHUNK == 1) last_ms = now_ms();
  if (delivered == 1) first_ms = last_ms;
}

static void write_events(char *value, int bytes) {
  static const char *kinds[] = {"view", "click", "order", "refund"};
  int at = 0;
  while (bytes - at > 110)
    at += sprintf(value + at, "%c{\"user\":%d,\"kind\":\"%s\",\"item\":\"%x\",\"cents\":%d,\"currency\":\"EUR\"}", at ? ',' : '[',
                  rand() % 100000, kinds[rand() % 4], rand(), rand() % 10000);
  memset(value + at, ' ', bytes - at);
  value[bytes - 1] = ']';
}

int main(int argc, char **argv) {
  if (argc < 6) {
    fprintf(stderr, "usage: %s BROKER TOPIC PARTITIONS VALUE-BYTES SECONDS [RECORDS-MAX]\n", argv[0]);
    return 2;
  }
  int partitions = atoi(argv[3]), bytes = atoi(argv[4]);
  double until_ms = now_ms() + atof(argv[5]) * 1e3;
  long long records_max = argc > 6 ? atoll(argv[6]) : -1, sent = 0;

  rd_kafka_conf_t *conf = rd_kafka_conf_new();
  set(conf, "bootstrap.servers", argv[1]);
  set(conf, "acks", "all");
  set(conf, "linger.ms", "5");
  set(conf, "batch.num.messages", "100000");
  set(conf, "batch.size", "1000000");
  set(conf, "queue.buffering.max.messages", "1000000");
  set(conf, "queue.buffering.max.kbytes", "262144");
  rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
  rd_kafka_t *producer = new_client(RD_KAFKA_PRODUCER, conf);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, argv[2], NULL);
  int values = argc > 7 ? CHUNK : 1;
  char *value = malloc((size_t)bytes * values);
  memset(value, 'x', bytes);
  for (int i = 0; argc > 7 && i < values; i++) write_events(value + i * bytes, bytes);
  int chunk_records = partitions < MANY_PARTITIONS ? CHUNK : CHUNK_OF_MANY;
  static rd_kafka_message_t chunk[CHUNK];

  for (int partition = 0; now_ms() < until_ms && (records_max < 0 || sent < records_max);
       partition = (partition + 1) % partitions) {
    int count = records_max >= 0 && records_max - sent < chunk_records ? (int)(records_max - sent) : chunk_records;
    for (int i = 0; i < count; i++) {
      memset(&chunk[i], 0, sizeof(chunk[i]));
      chunk[i].payload = value + i % values * bytes;
      chunk[i].len = bytes;
    }
    int taken = rd_kafka_produce_batch(topic, partition, 0, chunk, count);
    sent += taken;
    /* A full queue: wait for acknowledgements. */
    rd_kafka_poll(producer, taken < count ? 5 : 0);
  }
  rd_kafka_flush(producer, 60000);
  last_ms = now_ms();
  printf("{\"records\":%lld,\"failed\":%lld,\"ms\":%.1f}\n", delivered, failed, last_ms - first_ms);
  rd_kafka_topic_destroy(topic);
  rd_kafka_destroy(producer);
  return failed > 0;
}
