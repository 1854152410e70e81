// The Go clients in the part `group-failures`. lib/group_failures.py describes the arguments and the output.
package main

import (
	"fmt"
	"os"
	"strconv"
	"time"
)

var (
	action, server, topic     = os.Args[2], os.Args[3], os.Args[4]
	group, protocol, instance = os.Args[5], os.Args[6], os.Args[7]
	amount, _                 = strconv.Atoi(os.Args[8])
	timeout                   = time.Duration(amount) * time.Millisecond
)

const heartbeatInterval, commitInterval = 300 * time.Millisecond, 200 * time.Millisecond

// check ends the program if there is an error.
func check(err error) {
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// report prints the line of a record.
func report(partition int32, offset int64, key, value []byte) {
	if action == "show" {
		fmt.Println("read", partition, offset, string(key), string(value))
	} else {
		fmt.Println("read", partition, offset)
	}
}

func main() {
	map[string]func(){"franz-go": runFranz, "sarama": runSarama}[os.Args[1]]()
}
