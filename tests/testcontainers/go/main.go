// Starts Testcontainers' Kafka from the image that the argument names, prints its address, and stops it at the end of
// input.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, image string) (err error) {
	container, err := kafka.Run(ctx, image, kafka.WithClusterID("test-cluster"))
	defer func() { err = errors.Join(err, testcontainers.TerminateContainer(container)) }()
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	fmt.Println(brokers[0])
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}
