#!/usr/bin/env bash
echo ruok | nc -w 4 localhost 2181 | grep imok
