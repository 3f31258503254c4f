//! Random numbers from a seed.

/// Random number generator (`SplitMix64`) with the same sequence on every system.
pub struct Dice(pub u64);

impl Dice {
    /// Returns the next 64 bits.
    pub fn roll(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number from 0 to below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        (self.roll() % bound.max(1) as u64) as usize
    }

    /// Returns a number between `from` and `to`, both included.
    pub fn between(&mut self, from: i64, to: i64) -> i64 {
        from + self.below((to - from + 1).max(1) as usize) as i64
    }

    /// Returns true with a probability of `percent`.
    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    /// Returns one of the values.
    pub fn one_of<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())].clone()
    }

    /// Returns a number from 0 to below 1.
    pub fn fraction(&mut self) -> f64 {
        self.below(1 << 20) as f64 / f64::from(1 << 20)
    }

    /// Returns up to `most` random bytes.
    pub fn bytes(&mut self, most: usize) -> Vec<u8> {
        (0..=self.below(most)).map(|_| self.roll() as u8).collect()
    }
}

/// Returns `length` bytes that do not compress, for a test that needs their size on the disk.
pub fn noise(length: usize) -> Vec<u8> {
    let (mut dice, mut bytes) = (Dice(length as u64), Vec::with_capacity(length + 8));
    while bytes.len() < length {
        bytes.extend_from_slice(&dice.roll().to_le_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// Returns `length` bytes that compress to about a third, as real values do.
pub fn prose(seed: u64, length: usize) -> Vec<u8> {
    let mut dice = Dice(seed);
    let lines = std::iter::repeat_with(|| format!("name: team-{:06x}-ready\n", dice.roll() >> 40));
    lines.flat_map(String::into_bytes).take(length).collect()
}
