//! A program for 3bd5bf7 (0.6.0) that imports the prelude beside names of its own, which the prelude omits.

#![allow(dead_code)]

use own::*;
use setstone::prelude::*;

mod own {
    pub struct Builder;
    pub struct Client;
    pub struct Config;
    pub struct Connection;
    pub struct Event;
    pub struct KeyRange;
    pub struct Range;
    pub struct Runner;
    pub struct Scan;
    pub struct Typed;
    pub struct Watch;
}

fn names(
    _: Node,
    _: (Builder, Client, Config, Connection, Event, KeyRange, Range, Runner, Scan, Typed, Watch),
) {
}
