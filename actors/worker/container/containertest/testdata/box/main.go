// Box is the only program in the test image. It interprets its arguments as a sequence of commands.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	for args := os.Args[1:]; len(args) > 0; {
		n := step(args)
		args = args[n:]
	}
}

// step runs the command in args[0], and returns the number of arguments that it consumed, including the command.
func step(args []string) int {
	switch args[0] {
	case "env":
		fmt.Println(strings.Join(os.Environ(), "\n"))
		return 1
	case "pwd":
		dir, err := os.Getwd()
		check(err)
		fmt.Println(dir)
		return 1
	case "wait": // block until a signal kills the process
		<-time.After(time.Hour)
	case "deaf": // ignore SIGTERM
		signal.Ignore(syscall.SIGTERM)
		return 1
	case "polite": // on SIGTERM, print "polite" and exit with code 4
		term := make(chan os.Signal, 1)
		signal.Notify(term, syscall.SIGTERM)
		go func() {
			<-term
			fmt.Println("polite")
			os.Exit(4)
		}()
		return 1
	case "print":
		fmt.Println(args[1])
	case "warn":
		fmt.Fprintln(os.Stderr, args[1])
	case "cat":
		b, err := os.ReadFile(args[1])
		check(err)
		_, err = os.Stdout.Write(b)
		check(err)
	case "await":
		for {
			if _, err := os.Stat(args[1]); err == nil {
				return 2
			}
			<-time.After(5 * time.Millisecond)
		}
	case "exit":
		code, err := strconv.Atoi(args[1])
		check(err)
		os.Exit(code)
	case "write": // write FILE TEXT replaces the file atomically
		path := os.ExpandEnv(args[1])
		tmp := filepath.Join(filepath.Dir(path), ".tmp")
		check(os.WriteFile(tmp, []byte(args[2]+"\n"), 0o600))
		check(os.Rename(tmp, path))
		return 3
	default:
		fmt.Fprintln(os.Stderr, "box does not know", args[0])
		os.Exit(2)
	}
	return 2
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
