#!/bin/sh
# Runs the compiler for the test build, and turns optimisation off for the unit tests of a library.
#
# Cargo sets one level for a whole package. The simulations need some libraries optimised, but optimising their unit
# tests takes longer than it saves.
case " $* " in
*"/src/lib.rs "*" --test "*) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
