/*
 * A librdkafka producer that sends one record of 100 B every few milliseconds until standard input ends, whatever is under way. Prints a line
 * for each record that was acknowledged: when it was due and when the acknowledgement was there, in milliseconds of CLOCK_MONOTONIC.
 *
 *   cc -O2 -o rdkafka-paced rdkafka-paced.c -lrdkafka
 *   rdkafka-paced BROKERS TOPIC EVERY-MS [PARTITIONS]
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "clock.h"
#include "rdkafka-client.h"

enum { VALUE_BYTES = 100 };

static void on_delivery(rd_kafka_t *producer, const rd_kafka_message_t *message, void *opaque) {
  (void)producer;
  (void)opaque;
  if (!message->err) printf("%.3f %.3f\n", *(double *)message->payload, now_ms());
}

int main(int argc, char **argv) {
  if (argc != 4 && argc != 5) {
    fprintf(stderr, "usage: %s BROKERS TOPIC EVERY-MS [PARTITIONS]\n", argv[0]);
    return 2;
  }
  setvbuf(stdout, NULL, _IOLBF, 0);
  double every_ms = atof(argv[3]);
  int partitions = argc == 5 ? atoi(argv[4]) : 1, partition = 0;
  rd_kafka_conf_t *conf = rd_kafka_conf_new();
  set(conf, "bootstrap.servers", argv[1]);
  set(conf, "acks", "all");
  set(conf, "log_level", "0");
  rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
  rd_kafka_t *producer = new_client(RD_KAFKA_PRODUCER, conf);
  rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, argv[2], NULL);

  /* The library says there when acknowledgements are waiting. Its own waits, and the system's, are too coarse for a fast pace. */
  int told[2];
  if (pipe2(told, O_NONBLOCK) != 0) return 1;
  prctl(PR_SET_TIMERSLACK, 1);
  rd_kafka_queue_t *queue = rd_kafka_queue_get_main(producer);
  rd_kafka_queue_io_event_enable(queue, told[1], "", 1);
  struct pollfd wanted[] = {{.fd = 0, .events = POLLIN}, {.fd = told[0], .events = POLLIN}};
  for (double due_ms = now_ms(); wanted[0].revents == 0;) {
    double left_ms = due_ms - now_ms();
    if (left_ms <= 0) {
      double value[VALUE_BYTES / sizeof(double)] = {due_ms};
      rd_kafka_produce(topic, partition, RD_KAFKA_MSG_F_COPY, value, sizeof(value), NULL, 0, NULL);
      partition = (partition + 1) % partitions;
      due_ms += every_ms;
      continue;
    }
    struct timespec left = {left_ms / 1e3, 0};
    left.tv_nsec = (left_ms - left.tv_sec * 1e3) * 1e6;
    ppoll(wanted, 2, &left, NULL);
    char taken[64];
    while (read(told[0], taken, sizeof(taken)) == sizeof(taken))
      ;
    rd_kafka_poll(producer, 0);
  }
  rd_kafka_flush(producer, 5000);
  rd_kafka_queue_destroy(queue);
  rd_kafka_topic_destroy(topic);
  rd_kafka_destroy(producer);
  return 0;
}
