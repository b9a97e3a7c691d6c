#!/bin/sh
# The work of each example: prints the square of a number.
echo $(($1 * $1))
