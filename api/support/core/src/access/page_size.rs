//! Adapts the page size of an export to the query timeout.

/// Consecutive pages that must succeed before the page size doubles. A page that times out wastes
/// the whole timeout and a successful one takes about half of it, so at most a fifth of the time is
/// wasted if matches are evenly distributed.
const PAGES_BEFORE_MORE: u32 = 8;

/// The size of the next page. It shrinks where matches are sparse and grows again afterwards.
#[derive(Clone, Debug)]
pub struct PageSize {
    most: usize,
    now: usize,
    in_time: u32,
}

impl PageSize {
    /// Starts at the maximum page size, `most`.
    #[must_use]
    pub const fn new(most: usize) -> Self {
        Self { most, now: most, in_time: 0 }
    }

    /// The number of items to request.
    #[must_use]
    pub const fn items(&self) -> usize {
        self.now
    }

    /// Records that a page was read within the timeout.
    pub fn was_read(&mut self) {
        self.in_time += 1;
        if self.in_time >= PAGES_BEFORE_MORE {
            *self = Self { now: self.now.saturating_mul(2).min(self.most), in_time: 0, ..*self };
        }
    }

    /// Shrinks the page to `items` after a timeout. Returns false if that is not a smaller valid
    /// size, in which case a retry would time out again.
    #[must_use]
    pub fn has_time_for(&mut self, items: usize) -> bool {
        let fewer = (1..self.now).contains(&items);
        if fewer {
            *self = Self { now: items, in_time: 0, ..*self };
        }
        fewer
    }
}

#[cfg(test)]
mod tests {
    use super::PageSize;

    #[test]
    fn page_size_adapts_to_the_query_time() {
        let mut size = PageSize::new(100);
        assert!(size.has_time_for(30) && size.items() == 30);
        assert!(
            !size.has_time_for(30) && !size.has_time_for(31) && !size.has_time_for(0),
            "nothing would change"
        );
        let mut pages = 0;
        while size.items() < 100 && pages < 100 {
            size.was_read();
            pages += 1;
        }
        assert_eq!((pages, size.items()), (16, 100));
        (0..20).for_each(|_| size.was_read());
        assert_eq!(size.items(), 100, "never more than was wanted");
    }
}
