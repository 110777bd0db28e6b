//! What a share consumer says about its records: the checks of acknowledgements, and what they do to a window.
#![no_main]

use milena_share::{Acknowledgement, AcknowledgementBatch, Acquisition, Batch, Limits, Window};

const LIMITS: Limits =
    Limits { deliveries: 3, window: 200, lock_ms: 1, may_renew: true, has_dead_letter_queue: true };

libfuzzer_sys::fuzz_target!(|requests: Vec<Vec<(i64, i64, Vec<i8>)>>| {
    let (mut window, log) = (Window::new(0), Batch { offsets: 0..100, is_deliverable: true });
    for request in requests {
        window.acquire(&mut Acquisition::new("a".into(), false), (window.start(), &log), 100, &LIMITS, 0);
        let batches: Vec<_> = request
            .into_iter()
            .map(|(first, last, types)| AcknowledgementBatch { first, last, types })
            .collect();
        let before = window.clone();
        let parsed = Acknowledgement::parse(&batches, true);
        if parsed.and_then(|it| window.acknowledge("a", &it, &LIMITS, 0)).is_err() {
            assert_eq!(window, before);
        }
        let stored = Window::from_progress(&window.progress());
        assert_eq!((stored.progress(), stored.lag(0..100)), (window.progress(), window.lag(0..100)));
    }
});
